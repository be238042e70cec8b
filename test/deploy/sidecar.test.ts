import { once } from 'node:events'
import { chmodSync, copyFileSync, mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { readDocsCodeBlocks } from '../docs/guide.ts'
import { GitTestbed, getGitItemName, runAdminCommand } from '../fixtures/git-testbed.ts'
import { forwardConnections } from '../fixtures/isolated-network.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../fixtures/module-client.ts'
import { CURRENT_PLATFORM } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { TEST_ISSUER_URL, TestJwtSigningKey } from '../server/access/issuer.ts'
import { formatProviderRequirement } from '../server/e2e/transfers/air-gap.ts'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart } from './helm.ts'
import { DEPLOY_DIRECTORY, type KubernetesResource } from './kubernetes.ts'
import {
  canSimulatePods,
  IMAGE_UID,
  NEIGHBOR_IP,
  PARENT_MIRROR_HOST,
  POD_IP,
  type SimulatedContainer,
  startSimulatedPod,
  writeFiles,
} from './simulated-pod.ts'

const [values, access, seedValues, sidecarLines, actionsValues, , openShift] = readDocsCodeBlocks(
  'sidecar.md',
  'yaml',
).map((text) => parse(text))
const ORIGINS = { origins: [REGISTRY_HOST], git: { [REGISTRY_HOST]: { include: ['git/acme/*'] } } }
const REPOSITORY = `https://${REGISTRY_HOST}/git/acme/leaf.git`
const ROOT_MODULE = {
  'versions.tf': formatProviderRequirement('widget'),
  'main.tf': formatModuleCalls({
    registry: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' },
    https: { source: `git::${REPOSITORY}?ref=v1.0.0` },
    ssh: { source: `git@${REGISTRY_HOST}:git/acme/leaf.git` },
  }),
}

/** The containers that the manifests describe. */
interface Deployment {
  readonly sidecar: Omit<SimulatedContainer, 'cwd'>
  readonly runner: Pick<SimulatedContainer, 'env' | 'mounts'>
  readonly probe: readonly string[]
}

let testbed: GitTestbed
let parent: TestMirror
let parentSocket: string
let exported: string
const clusterKey = new TestJwtSigningKey()
const read = (file: string) => readFileSync(join(DEPLOY_DIRECTORY, file), 'utf8')

/** As an `emptyDir`, it belongs to root and is open to everyone. */
function createVolume(files: Record<string, string> = {}): string {
  const directory = testbed.newPath()
  mkdirSync(directory)
  chmodSync(directory, 0o777)
  writeFiles(directory, files)
  return directory
}

/** The copy keeps the mode that `export` gave the file. */
function addExport(directory: string): string {
  mkdirSync(directory, { recursive: true })
  copyFileSync(exported, join(directory, 'mirror.tar'))
  return directory
}

function issueToken(aud: string, account: string): string {
  return clusterKey.jwt({ sub: `system:serviceaccount:ci:${account}`, aud })
}

function fromPod(spec: KubernetesResource, config: string): Deployment {
  const volumes: Record<string, string> = {}
  for (const { name, configMap, projected, persistentVolumeClaim } of spec.volumes) {
    const files: Record<string, string> = configMap ? { 'config.yaml': config } : {}
    for (const { serviceAccountToken: token, configMap: ca } of projected?.sources ?? []) {
      if (token) files[token.path] = issueToken(token.audience, spec.serviceAccountName)
      else files[ca.items[0].path] = parent.caPem
    }
    volumes[name] = persistentVolumeClaim ? addExport(testbed.newPath()) : createVolume(files)
  }
  const describeContainer = ({ env = [], volumeMounts }: KubernetesResource) => ({
    env: Object.fromEntries(env.map(({ name, value }: KubernetesResource) => [name, value])),
    mounts: volumeMounts.map(({ name, mountPath, readOnly }: KubernetesResource) => ({
      source: volumes[name],
      target: mountPath,
      readOnly,
    })),
  })
  const [sidecar] = spec.initContainers
  // The defaults are what OpenShift assigns.
  const { runAsUser = 1_000_680_000, runAsGroup = 0 } = sidecar.securityContext
  return {
    sidecar: { ...describeContainer(sidecar), user: `${runAsUser}:${runAsGroup}` },
    runner: describeContainer(spec.containers[0]),
    probe: sidecar.startupProbe.exec.command,
  }
}

/** Kustomize renders the same objects; see `helm.test.ts`. */
function fromChart(source: string, more = {}): Deployment {
  const resources = renderChart(
    source === 'parent'
      ? { ...values, ...more, config: { ...values.config, ...ORIGINS } }
      : { ...values, ...more, sidecar: { ...values.sidecar, parent: {}, ...seedValues.sidecar }, config: ORIGINS },
  )
  return fromPod(getPodTemplate(resources).spec, getMirrorConfigText(resources))
}

function fromRunnerLines(source: string): Deployment {
  const config = read(`kubernetes/sidecar/${source}/config.yaml`) + stringify(ORIGINS)
  return fromPod({ ...actionsValues.template.spec, ...sidecarLines }, config)
}

function fromCompose(source: string): Deployment {
  const { terramirror, runner } = parse(
    read('compose-sidecar/compose.yaml').replace(/\$\{SIDECAR.*\}/, source),
  ).services
  expect(runner.network_mode).toBe('service:terramirror')
  const directory = createVolume({
    'config.yaml': read(`compose-sidecar/${source}/config.yaml`) + stringify(ORIGINS),
    'ca.pem': parent.caPem,
    token: issueToken(values.config.parent.url, values.serviceAccount.name),
  })
  addExport(join(directory, 'exports'))
  const volumes: Record<string, string> = { [`./${source}`]: directory }
  const describeService = ({ environment = {}, volumes: mounts, tmpfs = [] }: KubernetesResource) => ({
    env: environment,
    mounts: [...mounts, ...tmpfs.map((path: string) => `tmpfs:${path}`)].map((mount) => {
      const [name, target, mode] = mount.split(':')
      volumes[name] ??= createVolume()
      return { source: volumes[name], target, readOnly: mode === 'ro' }
    }),
  })
  return {
    sidecar: { ...describeService(terramirror), user: `${IMAGE_UID}:0` },
    runner: describeService(runner),
    probe: terramirror.healthcheck.test.slice(1),
  }
}

/** Resolves when the runner would start. */
async function deploy({ sidecar, runner, probe }: Deployment, opened: AsyncDisposableStack) {
  const pod = await startSimulatedPod(testbed.newPath(), parentSocket, opened)
  const inSidecar = (script: string) => pod.run({ ...sidecar, cwd: '/etc/terramirror' }, script)
  const server = inSidecar('exec terramirror serve')
  await Promise.race([once(server.child.stdout, 'data'), server.ended])
  while ((await inSidecar(probe.join(' ')).ended).code !== 0) {
    if (server.child.exitCode !== null) throw new Error((await server.ended).output)
  }
  const inRunner = async (script: string) => {
    const mounts = [...runner.mounts, { source: createVolume(ROOT_MODULE), target: '/tmp' }]
    const env = { ...runner.env, HOME: '/tmp', CHECKPOINT_DISABLE: '1' }
    const { code, output } = await pod.run({ user: '1001:1001', env, mounts, cwd: '/tmp' }, script).ended
    expect(code, output).toBe(0)
    return output
  }
  return { ...pod, server, inSidecar, inRunner }
}

test('the guide gives GitLab Runner the same variables and mounts as Actions Runner Controller', () => {
  const [, patch = ''] = readDocsCodeBlocks('sidecar.md', 'toml').join().split("'''")
  const [{ env, volumeMounts }] = actionsValues.template.spec.containers
  expect(parse(patch)).toEqual({ containers: [{ name: 'build', env, volumeMounts }] })
})

describe.runIf(hasHelm && hasPrograms('terraform', 'tofu', 'git', 'curl') && canSimulatePods())('a sidecar', () => {
  const shared = new AsyncDisposableStack()
  afterAll(() => shared.disposeAsync())
  beforeAll(async () => {
    testbed = shared.use(await GitTestbed.open())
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
    parent = shared.use(await startMirror(testbed.options({ ...access, listen })))
    parentSocket = testbed.newPath()
    const relay = await forwardConnections(
      { path: parentSocket },
      { host: '127.0.0.1', port: Number(new URL(parent.url).port) },
    )
    shared.defer(() => void relay.close())
    exported = testbed.newPath()
    expect(
      await runAdminCommand(parent, 'warm', createVolume(ROOT_MODULE), '--platform', CURRENT_PLATFORM),
    ).toMatchObject({
      code: 0,
    })
    expect(await runAdminCommand(parent, 'export', exported)).toMatchObject({ code: 0 })
  })

  test.each([
    ['the chart', 'parent', fromChart, ['terraform', 'tofu']],
    ['the chart', 'seed', fromChart, ['terraform', 'tofu']],
    ['Compose', 'parent', fromCompose, ['tofu']],
    ['Compose', 'seed', fromCompose, ['terraform']],
    ['the snippet for CI runners', 'parent', fromRunnerLines, ['terraform']],
  ])(
    'deployed from %s with a %s, the sidecar serves init only to its pod and connects to nothing else',
    async (_, source, render, clients) => {
      await using opened = new AsyncDisposableStack()
      const deployment = render(source)
      const pod = await deploy(deployment, opened)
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
    const { inRunner, inSidecar } = await deploy(fromChart('seed', openShift), opened)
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
