import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { readDocsCodeBlocks } from '../docs/guide.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../fixtures/git-testbed.ts'
import { forwardConnections } from '../fixtures/isolated-network.ts'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../fixtures/module-client.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { repetitions } from '../repetitions.ts'
import { TEST_ISSUER_URL, TestJwtSigningKey } from '../server/access/issuer.ts'
import { formatProviderRequirement } from '../server/e2e/transfers/air-gap.ts'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart } from './helm.ts'
import { createVolume, type Deployment, readDeployFile, SimulatedOrchestrator } from './simulated-deployment.ts'
import { canSimulatePods, NEIGHBOR_IP, PARENT_MIRROR_HOST, POD_IP } from './simulated-pod.ts'

const readGuide = (page: string, heading: string) =>
  readDocsCodeBlocks(page, 'yaml', heading).map((text) => parse(text))
const [values, access] = readGuide('sidecar.md', 'With a parent')
const [seedValues] = readGuide('air-gapped.md', 'With a seed')
const recipes = readDocsCodeBlocks('sidecar-recipes.md', 'yaml').map((text) => parse(text))
const [sidecarLines, actionsValues, podAdditions, runnerAdditions] = recipes
const [, openShift] = readGuide('sidecar-recipes.md', 'Pod Security')
const ORIGINS = { origins: [REGISTRY_HOST], git: { [REGISTRY_HOST]: { include: ['git/acme/**'] } } }
const REPOSITORY = `https://${REGISTRY_HOST}/git/acme/leaf.git`
const ROOT_MODULE = {
  'versions.tf': formatProviderRequirement('widget'),
  'main.tf': formatModuleCalls({
    registry: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' },
    https: { source: `git::${REPOSITORY}?ref=v1.0.0` },
    ssh: { source: `git@${REGISTRY_HOST}:git/acme/leaf.git` },
  }),
}

let orchestrator: SimulatedOrchestrator
const clusterKey = new TestJwtSigningKey()

function issueToken(aud: string, account: string): string {
  return clusterKey.jwt({ sub: `system:serviceaccount:ci:${account}`, aud })
}

/** Kustomize renders the same objects; see `helm.test.ts`. */
function fromChart(source: string, more = {}): Deployment {
  const guide = source === 'parent' ? values : seedValues
  const resources = renderChart({ ...guide, ...more, config: { ...guide.config, ...ORIGINS } })
  return orchestrator.fromPod(getPodTemplate(resources).spec, getMirrorConfigText(resources))
}

function fromRunnerLines(source: string): Deployment {
  const config = readDeployFile(`kubernetes/sidecar/${source}/config.yaml`) + stringify(ORIGINS)
  return orchestrator.fromPod({ ...actionsValues.template.spec, ...sidecarLines }, config)
}

function fromCompose(source: string): Deployment {
  return orchestrator.fromCompose('compose-sidecar', source, ORIGINS)
}

test.runIf(hasHelm)("the guide's additions for real names are what the chart adds", () => {
  const config = { ...values.config, ...readGuide('sidecar-recipes.md', 'Add real names')[0].config }
  const { hostAliases, securityContext, containers } = getPodTemplate(renderChart({ ...values, config })).spec
  expect(podAdditions).toEqual({ hostAliases, securityContext: { sysctls: securityContext.sysctls } })
  expect(containers[0].env).toEqual(expect.arrayContaining(runnerAdditions))
})

test('the guide gives GitLab Runner the same variables and mounts as Actions Runner Controller', () => {
  const [, patch = ''] = readDocsCodeBlocks('sidecar-recipes.md', 'toml').join().split("'''")
  const [{ env, volumeMounts }] = actionsValues.template.spec.containers
  expect(parse(patch)).toEqual({ containers: [{ name: 'build', env, volumeMounts }] })
})

describe.runIf(hasHelm && hasPrograms('terraform', 'tofu', 'git', 'curl') && canSimulatePods())('a sidecar', () => {
  const shared = new AsyncDisposableStack()
  afterAll(() => shared.disposeAsync())
  beforeAll(async () => {
    const testbed = shared.use(await GitTestbed.open())
    await testbed.publish('leaf')
    await testbed.publish('net', { 'main.tf': '# net' })
    testbed.origin.publishModule({
      module: 'acme/net/aws',
      version: '1.0.0',
      location: `${getGitItemName('net')}.git?ref=v1.0.0`,
    })
    await testbed.origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    clusterKey.publishAt(testbed.origin)
    const { address } = testbed.origin
    Object.assign(access.auth.identities[0], { issuer: TEST_ISSUER_URL, address, caFile: './origin-ca.pem' })
    const listen = { port: 0, tls: { auto: true, names: [PARENT_MIRROR_HOST] } }
    const parent = shared.use(await startMirror(testbed.options({ ...access, listen })))
    const parentSocket = testbed.newPath()
    const relay = await forwardConnections(
      { path: parentSocket },
      { host: '127.0.0.1', port: Number(new URL(parent.url).port) },
    )
    shared.defer(() => void relay.close())
    const exported = testbed.newPath()
    expect(
      await runAdminCommand(
        parent,
        'warm',
        createVolume(testbed.newPath(), ROOT_MODULE),
        '--platform',
        CURRENT_PLATFORM,
      ),
    ).toMatchObject({
      code: 0,
    })
    expect(await runAdminCommand(parent, 'export', exported)).toMatchObject({ code: 0 })
    const newPath = () => testbed.newPath()
    orchestrator = new SimulatedOrchestrator({ newPath, parentSocket, parentCaPem: parent.caPem, exported, issueToken })
  })

  test.each([
    ['the chart', 'parent', fromChart, ['terraform', ...repetitions('tofu')]],
    ['the chart', 'seed', fromChart, ['tofu', ...repetitions('terraform')]],
    ['Compose', 'parent', fromCompose, ['tofu']],
    ['Compose', 'seed', fromCompose, ['terraform']],
    ['the snippet for CI runners', 'parent', fromRunnerLines, ['terraform']],
  ])(
    'deployed from %s with a %s, the sidecar serves init only to its pod and connects to nothing else',
    async (_, source, render, clients) => {
      await using opened = new AsyncDisposableStack()
      const deployment = render(source)
      const pod = await orchestrator.deploy(deployment, ROOT_MODULE, opened)
      for (const client of clients) {
        const output = await pod.inRunner(`${client} init; cat .terraform/modules/*/main.tf`)
        expect(output).toContain(`Installed ${REGISTRY_HOST}/acme/widget v1.0.0`)
        expect(output).toContain('# one# net# one')
      }
      const { sidecar, runner } = deployment
      const common = sidecar.mounts.filter((mount) => runner.mounts.some((each) => each.source === mount.source))
      expect(common).toMatchObject([{ target: '/terramirror' }])
      for (const port of [8443, 8444])
        expect((await pod.runInNeighbor('curl', '-v', `http://${POD_IP}:${port}/`)).output).toContain(
          'Connection refused',
        )
      pod.server.child.kill()
      expect(await pod.server.ended).toEqual({ code: 0, output: expect.not.stringContaining('reverse proxy') })
      expect([pod.packets('parent') > 0, pod.packets('other')]).toEqual([source === 'parent', 0])

      // Proves that the packet counter would have seen a connection or a DNS query.
      for (const attempt of [`curl http://${NEIGHBOR_IP}/`, `getent hosts ${REGISTRY_HOST}`]) {
        const before = pod.packets('other')
        await pod.inSidecar(attempt).ended
        expect(pod.packets('other')).toBeGreaterThan(before)
      }
    },
  )

  test("passes doctor as any user, leaves the runner's checkout alone, and gets modules despite its proxy and git rules", async () => {
    await using opened = new AsyncDisposableStack()
    const { inRunner, inSidecar } = await orchestrator.deploy(fromChart('seed', openShift), ROOT_MODULE, opened)
    expect((await inSidecar('terramirror doctor').ended).output).toMatch(/^ok +certificate/m)
    const checkout = `git init -q -b main own; cd own; git ls-remote --get-url ${REPOSITORY}; git config user.name`
    expect(await inRunner(checkout)).toBe(`${REPOSITORY}\nFrom the image\n`)
    await inRunner(`git config --global url.https://token@${REGISTRY_HOST}/.insteadOf https://${REGISTRY_HOST}/
      http_proxy=http://${NEIGHBOR_IP}:3128 terraform init
      TF_DATA_DIR=elsewhere GIT_CONFIG_SYSTEM=/terramirror/gitconfig-all terraform init`)
    const owner = `${REGISTRY_HOST}/git/acme`
    await inRunner(`git config --global url.https://token@${owner}.insteadOf https://${owner}
      git config --global url.https://token@${owner}/.insteadOf ssh://git@${owner}/
      terraform get && rm -rf .terraform && tofu get`)
  })
})
