import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { createServer } from 'node:tls'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from '../clients.ts'
import { GitTestbed, runAdminCommand } from '../fixtures/git-testbed.ts'
import { forwardConnections } from '../fixtures/isolated-network.ts'
import type { TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../fixtures/module-client.ts'
import { CURRENT_PLATFORM, createWorkspace, credentialsConfig, formatHostBlock } from '../fixtures/terraform-cli.ts'
import { getProcessWideTestCa } from '../fixtures/tls-fixture.ts'
import { hasPrograms } from '../prerequisites.ts'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart } from './helm.ts'
import { parentJobValues, realNamesParentValues, realNamesSeedValues, transparent } from './helm-values.ts'
import { type Deployment, readDeployFile, SimulatedOrchestrator } from './simulated-deployment.ts'
import { canSimulatePods, PARENT_MIRROR_HOST } from './simulated-pod.ts'

const HEAVY = process.env.HEAVY !== undefined
const REGISTRIES = { terraform: 'registry.terraform.io', tofu: 'registry.opentofu.org' }
const PRIVATE_REGISTRY = 'private.example.test'
const JOB_TOKEN = 'token-of-the-job'
const SIDECAR_TOKEN = 'token-of-the-sidecar'
const ROOT_MODULE = {
  'versions.tf': 'terraform {\n  required_providers {\n    aws = { source = "hashicorp/aws" }\n  }\n}\n',
  'main.tf': formatModuleCalls({ ssh: { source: 'acme/ssh/aws', version: '1.0.0' } }),
}
const RESTRICTED_RUNNER = {
  ...parentJobValues.sidecar.runner,
  securityContext: {
    runAsUser: 2000,
    runAsNonRoot: true,
    allowPrivilegeEscalation: false,
    capabilities: { drop: ['ALL'] },
    seccompProfile: { type: 'RuntimeDefault' },
  },
}

/** Trivy reports this as AWS-0107. */
const formatOpenSshPort = (name: string) => `resource "aws_security_group" "${name}" {
  ingress {
    from_port   = 22
    to_port     = 22
    protocol    = "tcp"
    cidr_blocks = ["0.0.0.0/0"]
  }
}
`

interface TrivyFinding {
  readonly ID: string
  readonly CauseMetadata: { Resource: string; Occurrences: { Resource: string }[] }
}

let testbed: GitTestbed
let parent: TestMirror
let orchestrator: SimulatedOrchestrator
/** Every byte that sidecars have sent to the parent, decrypted. */
let sentToParent = ''
const originLockFiles: Record<string, string> = {}

function fromChart(values: { sidecar: object; config: object }, config = {}): Deployment {
  const sidecar = { ...values.sidecar, runner: RESTRICTED_RUNNER }
  const resources = renderChart({ ...values, sidecar, config: { ...values.config, ...config } })
  return orchestrator.fromPod(getPodTemplate(resources).spec, getMirrorConfigText(resources))
}

async function publish(): Promise<void> {
  const { origin } = testbed
  const repository = await testbed.publish('ssh', { 'main.tf': formatOpenSshPort('old') })
  await repository.commit({ 'main.tf': formatOpenSshPort('new') }, { tag: 'v1.1.0' })
  for (const host of transparent.hosts) {
    await origin.publish({ provider: `${host}/hashicorp/aws`, version: '1.0.0' })
    for (const version of ['1.0.0', '1.1.0'])
      origin.publishModule({
        module: `${host}/acme/ssh/aws`,
        version,
        location: `git::https://${host}/git/acme/ssh.git?ref=v${version}`,
      })
  }
  await origin.publish({ provider: `${PRIVATE_REGISTRY}/acme/secret`, version: '1.0.0' })
}

async function lockAtOrigin(client: string, host: string): Promise<string> {
  await using workspace = await createWorkspace({
    providers: { aws: { source: 'hashicorp/aws' } },
    cliConfig: formatHostBlock(host, testbed.origin.services(host)),
    caPem: testbed.origin.caPem,
    program: findPrograms(client)[0] ?? client,
  })
  expect(await workspace.run(['init'])).toMatchObject({ code: 0 })
  return await workspace.lockFile()
}

/** Terminates TLS in front of the parent, and fills `sentToParent`. Returns its socket and CA. */
async function startRecordingProxy(opened: AsyncDisposableStack) {
  const ca = await getProcessWideTestCa()
  const proxy = createServer(await ca.issue([PARENT_MIRROR_HOST]), (client) => {
    const upstream = connect(Number(new URL(parent.url).port), '127.0.0.1')
    client.on('data', (chunk) => (sentToParent += chunk))
    client.pipe(upstream).pipe(client)
    client.on('error', () => upstream.destroy())
    upstream.on('error', () => client.destroy())
  })
  const parentSocket = testbed.newPath()
  await once(proxy.listen(parentSocket), 'listening')
  opened.defer(() => void proxy.close())
  return { parentSocket, parentCaPem: ca.caPem }
}

const hasTools = hasHelm && hasPrograms('terraform', 'tofu', 'terragrunt', 'trivy', 'git', 'curl')

describe.runIf(hasTools && canSimulatePods())('a runner without a route out', () => {
  const shared = new AsyncDisposableStack()
  afterAll(() => shared.disposeAsync())
  beforeAll(async () => {
    const hosts = [REGISTRY_HOST, ...transparent.hosts, PRIVATE_REGISTRY]
    testbed = shared.use(await GitTestbed.open({ hosts, tokens: { [PRIVATE_REGISTRY]: JOB_TOKEN } }))
    await publish()
    for (const [client, host] of Object.entries(REGISTRIES)) originLockFiles[client] = await lockAtOrigin(client, host)
    parent = shared.use(await testbed.start({ listen: { port: 0, tls: 'off' } }))
    const items = transparent.hosts.flatMap((host) =>
      ['hashicorp/aws@1.0.0', 'acme/ssh/aws@1.0.0', 'acme/ssh/aws@1.1.0'].map((name) => `${host}/${name}`),
    )
    const exported = testbed.newPath()
    const warmed = await runAdminCommand(parent, 'warm', ...items, '--platform', CURRENT_PLATFORM)
    expect(warmed.code, warmed.stdout + warmed.stderr).toBe(0)
    expect(await runAdminCommand(parent, 'export', exported)).toMatchObject({ code: 0 })
    orchestrator = new SimulatedOrchestrator({
      ...(await startRecordingProxy(shared)),
      newPath: () => testbed.newPath(),
      exported,
      issueToken: () => SIDECAR_TOKEN,
    })
  })

  const log = { level: 'debug' }
  const fromCompose = (source: string) => orchestrator.fromCompose('compose-real-names', source)
  // Kustomize renders the same objects as the chart; see `helm.test.ts`.
  describe.each([
    { name: 'the chart with a parent', render: () => fromChart(realNamesParentValues, { log }), runsAllTools: true },
    { name: 'Compose with a seed', render: () => fromCompose('seed'), runsAllTools: HEAVY },
    ...(HEAVY
      ? [
          { name: 'the chart with a seed', render: () => fromChart(realNamesSeedValues, { log }), runsAllTools: true },
          { name: 'Compose with a parent', render: () => fromCompose('parent'), runsAllTools: true },
        ]
      : []),
  ])('with real names, deployed from $name', ({ name, render, runsAllTools }) => {
    const opened = new AsyncDisposableStack()
    let deployment: Deployment
    let pod: Awaited<ReturnType<SimulatedOrchestrator['deploy']>>
    afterAll(() => opened.disposeAsync())
    beforeAll(async () => {
      sentToParent = ''
      deployment = render()
      // The clients send these tokens with their requests to the registries.
      const tokens = { TF_TOKEN_registry_terraform_io: JOB_TOKEN, TF_TOKEN_registry_opentofu_org: JOB_TOKEN }
      const runner = { ...deployment.runner, env: { ...deployment.runner.env, ...tokens } }
      pod = await orchestrator.deploy({ ...deployment, runner }, ROOT_MODULE, opened)
    })

    test.each(Object.keys(REGISTRIES))(
      "%s writes the origin's lock file without any CLI configuration",
      async (client) => {
        expect(deployment.runner.env).not.toHaveProperty('TF_CLI_CONFIG_FILE')
        const script = `${client} init > log; grep -q '"old"' .terraform/modules/ssh/main.tf; cat .terraform.lock.hcl`
        expect(await pod.inRunner(script)).toBe(originLockFiles[client])
      },
    )

    test.runIf(runsAllTools).each(['', REGISTRIES.terraform])('Terragrunt fetches tfr://%s/', async (host) => {
      const unit = { 'terragrunt.hcl': `terraform {\n  source = "tfr://${host}/acme/ssh/aws?version=1.1.0"\n}\n` }
      const script = 'terragrunt run --non-interactive --no-auto-init -- get; cat .terragrunt-cache/*/*/main.tf'
      expect(await pod.inRunner(script, unit)).toContain(formatOpenSshPort('new'))
    })

    test.runIf(runsAllTools)('Trivy reports a finding in a registry module, with and without a version', async () => {
      const calls = { pinned: { source: 'acme/ssh/aws', version: '1.0.0' }, latest: { source: 'acme/ssh/aws' } }
      const offline = '--skip-check-update --skip-version-check --disable-telemetry'
      const script = `trivy config --quiet ${offline} --misconfig-scanners terraform --format json .`
      const { Results = [] } = JSON.parse(await pod.inRunner(script, { 'main.tf': formatModuleCalls(calls) }))
      const places = Results.flatMap(({ Misconfigurations = [] }) => Misconfigurations)
        .filter(({ ID }: TrivyFinding) => ID.endsWith('AWS-0107'))
        .map(({ CauseMetadata: cause }: TrivyFinding) => `${cause.Resource} ${cause.Occurrences.at(-2)?.Resource}`)
      expect(places.sort()).toEqual(['module.latest aws_security_group.new', 'module.pinned aws_security_group.old'])
    })

    test('curl trusts the sidecar through SSL_CERT_DIR', async () => {
      const curl = `curl -fsS https://${REGISTRIES.terraform}/.well-known/terraform.json`
      expect(await pod.inRunner(curl)).toContain('modules.v1')
      expect(await pod.inRunner(`env -u SSL_CERT_DIR ${curl} || true`)).toContain('curl: (60)')
    })

    // This test comes last, because it stops the sidecar to read the whole log.
    test("a job's token appears in no log, file or request to the parent", async () => {
      const curl = `curl -so /dev/null -w '%{http_code} ' -H 'Authorization: Bearer ${JOB_TOKEN}' -b session=${JOB_TOKEN}`
      const paths = ['v1/modules/acme/ssh/aws/versions', 'v1/modules/acme/missing/aws/versions', 'api/v2/ping']
      const script = paths.map((path) => `${curl} https://${REGISTRIES.terraform}/${path}`).join('\n')
      expect(await pod.inRunner(script)).toBe('200 404 421 ')
      pod.server.child.kill()
      const { output } = await pod.server.ended
      expect(output).toContain('"status":421')
      expect(sentToParent.includes(SIDECAR_TOKEN)).toBe(name.endsWith('parent'))
      for (const text of [output, sentToParent, parent.logText]) expect(text).not.toContain(JOB_TOKEN)
      const directories = [parent.directory, ...deployment.sidecar.mounts.map(({ source }) => source)]
      expect(spawnSync('grep', ['-rl', JOB_TOKEN, ...directories], { encoding: 'utf8' })).toMatchObject({
        status: 1,
        stdout: '',
      })
      expect(pod.packets('other')).toBe(0)
    })
  })

  test('a sidecar without the sysctl does not start, and names the sysctl', async () => {
    await using opened = new AsyncDisposableStack()
    const deployment = fromChart(realNamesParentValues)
    const network = { ...deployment.network, sysctls: {} }
    await expect(orchestrator.deploy({ ...deployment, network }, {}, opened)).rejects.toThrow(
      'net.ipv4.ip_unprivileged_port_start',
    )
  })

  describe('with the generated files, keepCliConfig and gitconfigAll', () => {
    const opened = new AsyncDisposableStack()
    let pod: Awaited<ReturnType<SimulatedOrchestrator['deploy']>>
    afterAll(() => opened.disposeAsync())
    beforeAll(async () => {
      const hostAliases = [{ ip: '127.0.0.2', hostnames: [PRIVATE_REGISTRY] }]
      const sidecar = { ...parentJobValues.sidecar, keepCliConfig: true, gitconfigAll: true }
      const values = { ...parentJobValues, sidecar, hostAliases }
      pod = await orchestrator.deploy(
        fromChart(values, { git: { [REGISTRY_HOST]: { include: ['git/acme/*'] } } }),
        {},
        opened,
      )
      const path = testbed.newPath()
      const relay = await forwardConnections({ path }, { host: '127.0.0.1', port: testbed.origin.port })
      opened.defer(() => void relay.close())
      await pod.forward('127.0.0.2', path)
    })

    const [, commented = ''] =
      /((?: {2}# {3}.*\n)+) {2}keepCliConfig/.exec(readDeployFile('helm/terramirror/values.yaml')) ?? []
    const link = commented.replaceAll(/^ *#/gm, '')
    const block = credentialsConfig(PRIVATE_REGISTRY, JOB_TOKEN)
    const login = JSON.stringify({ credentials: { [PRIVATE_REGISTRY]: { token: JOB_TOKEN } } })

    test.each([
      ['terraform', '.terraformrc', block],
      ['terraform', '.terraform.d/credentials.tfrc.json', login],
      ['tofu', '.terraform.d/credentials.tfrc.json', login],
      ['tofu', '.config/opentofu/credentials.tfrc.json', login],
    ])(
      '%s uses the sidecar and the credentials in ~/%s after the link from values.yaml',
      async (client, file, text) => {
        const secret = `secret = { source = "${PRIVATE_REGISTRY}/acme/secret" }\n    aws`
        const files = {
          ...ROOT_MODULE,
          'versions.tf': ROOT_MODULE['versions.tf'].replace('aws', secret),
          'private-ca.pem': testbed.origin.caPem,
          credentials: text,
        }
        const script = `export XDG_CONFIG_HOME=~/.config SSL_CERT_FILE=private-ca.pem
        install -D credentials ~/${file}
        ${link}
        ${client} init -no-color`
        const output = await pod.inRunner(script, files)
        expect(output).toContain('Installed hashicorp/aws v1.0.0')
        expect(output).toContain(`Installed ${PRIVATE_REGISTRY}/acme/secret v1.0.0`)
      },
    )

    test('git reaches the sidecar outside module directories too', async () => {
      const query = `git ls-remote --symref https://${REGISTRY_HOST}/git/acme/ssh.git HEAD`
      expect(await pod.inRunner(query)).toContain('ref: refs/heads/')
    })
  })
})
