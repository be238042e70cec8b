import { freePort } from '../fixtures/free-port.ts'
import { createOriginSigningKey } from '../fixtures/origin/origin-key.ts'
import { registryCliConfig } from '../fixtures/registry-client.ts'
import { CURRENT_PLATFORM, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { GIT_FAILURE_SCENARIOS } from './git-failure-scenarios.ts'
import { MODULE_FAILURE_SCENARIOS } from './module-failure-scenarios.ts'
import { POLICY_FAILURE_SCENARIOS } from './policy-failure-scenarios.ts'
import {
  EXAMPLE_REGISTRY_HOST,
  type FailureScenario,
  PRIVATE_REGISTRY_HOST,
  RATE_LIMITED_HOST,
  runScenarioClient,
  type TroubleshootingSetup,
  UNSIGNED_HOST,
  UNTRUSTED_HOST,
} from './troubleshooting-setup.ts'

/** Blocks the Internet with a dead proxy, which also prevents DNS lookups outside this machine. */
const airGappedEnv = ({ brokenServers }: TroubleshootingSetup) => ({
  HTTPS_PROXY: new URL(brokenServers.hangsUp).origin,
})
const OWN = [CURRENT_PLATFORM]
const OTHER_PLATFORM = CURRENT_PLATFORM === 'darwin_arm64' ? 'linux_amd64' : 'darwin_arm64'

/** Everything that docs/troubleshooting.md explains, by the name in its row there. */
export const FAILURE_SCENARIOS: Readonly<Record<string, FailureScenario>> = {
  ...MODULE_FAILURE_SCENARIOS,
  ...GIT_FAILURE_SCENARIOS,
  ...POLICY_FAILURE_SCENARIOS,
  'unknown-authority': ({ origin }) => ({ caPem: origin.key.asciiArmor }),
  'expired-certificate': ({ brokenServers }) => ({ url: brokenServers.expired }),
  'wrong-clock': ({ brokenServers }) => ({ url: brokenServers.notYetValid }),
  'other-name': ({ brokenServers }) => ({ url: brokenServers.otherName }),
  'plain-http-url': ({ plain }) => ({ url: plain.baseUrl }),
  'tls-off': ({ plain }) => ({ url: plain.baseUrl.replace('http:', 'https:') }),
  'nothing-listens': async () => ({ url: `https://localhost:${await freePort()}/providers/` }),
  'connections-cut': ({ brokenServers }) => ({ url: brokenServers.hangsUp }),
  'no-slash': ({ mirror }) => ({ url: mirror.baseUrl.replace(/\/$/, '') }),
  'wrong-path': ({ mirror }) => ({ url: mirror.url }),
  'configuration-not-read': (setup) => ({
    env: { ...airGappedEnv(setup), TF_CLI_CONFIG_FILE: '/nowhere/terramirror.tfrc' },
  }),
  'two-installation-blocks': ({ mirror }) => ({ cliConfig: networkMirrorConfig(mirror.baseUrl).repeat(2) }),
  'sign-in-page': ({ brokenServers }) => ({ url: brokenServers.html }),
  'media-type': ({ brokenServers }) => ({ url: brokenServers.plainText }),
  'token-missing': () => ({ token: null }),
  'module-token-missing': (_, source) => ({ token: null, module: { source: `${source}/aws` } }),
  'module-token-unknown': (_, source) => ({
    module: { source: `${source}/aws` },
    env: { TF_TOKEN_registry_acme_example: 'of-the-registry' },
  }),
  'module-token-revoked': (_, source) => ({ token: 'revoked', module: { source: `${source}/aws` } }),
  'module-token-expired': (_, source) => ({ token: 'expired', module: { source: `${source}/aws` } }),
  'credentials-wanted': ({ brokenServers }) => ({ url: brokenServers.login }),
  'front-forbids': ({ brokenServers }) => ({ url: brokenServers.forbidden }),
  'archive-altered': ({ brokenServers }) => ({ url: brokenServers.altered }),
  // The client's default timeout is ten seconds. A lower one only shortens the wait.
  'no-answer': ({ brokenServers }) => ({ url: brokenServers.silent, env: { TF_REGISTRY_CLIENT_TIMEOUT: '1' } }),
  'archive-torn': ({ brokenServers }) => ({ url: brokenServers.torn }),

  'provider-not-found': () => ({}),
  'not-in-registry': ({ mirror }) => ({ cliConfig: registryCliConfig(mirror.url, EXAMPLE_REGISTRY_HOST) }),
  'origin-not-allowed': () => ({ source: 'elsewhere.example/acme/widget' }),
  'version-not-found': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    return { version: '2.0.0' }
  },
  'platform-missing': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0', platforms: [OTHER_PLATFORM] })
    return {}
  },
  'port-in-address': () => ({ source: `${EXAMPLE_REGISTRY_HOST}:8443/acme/widget` }),
  'backend-hidden': ({ mirror }) => ({
    cliConfig: registryCliConfig(mirror.url, EXAMPLE_REGISTRY_HOST),
    mainTf: `terraform {\n  cloud {\n    hostname = "${EXAMPLE_REGISTRY_HOST}"\n    organization = "acme"\n    workspaces { name = "net" }\n  }\n}\n`,
  }),
  'sealed-not-cached': ({ sealed }) => ({ url: sealed.baseUrl }),

  'origin-down': (setup, source) => {
    setup.origin.fault({ provider: withoutHost(source) }, { drop: true })
    return {}
  },
  'origin-hangs': (setup, source) => {
    setup.origin.fault({ provider: withoutHost(source) }, { hang: true })
    return {}
  },
  'origin-fails': (setup, source) => {
    setup.origin.fault({ provider: withoutHost(source) }, { status: 500 })
    return {}
  },
  'rate-limit': ({ origin }) => {
    origin.fault({ host: RATE_LIMITED_HOST }, { status: 429, headers: { 'retry-after': '30' } })
    return { source: `${RATE_LIMITED_HOST}/acme/widget` }
  },
  'origin-untrusted': () => ({ source: `${UNTRUSTED_HOST}/acme/widget` }),
  'origin-wants-token': () => ({ source: `${PRIVATE_REGISTRY_HOST}/acme/widget` }),
  'origin-html': (setup, source) => {
    setup.origin.fault({ provider: withoutHost(source) }, { status: 200, body: '<html>', contentType: 'text/html' })
    return {}
  },
  'private-address': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    const redirect = `https://${setup.origin.address}/widget.zip`
    setup.origin.fault({ provider: withoutHost(source), kind: 'archive' }, { redirect })
    return {}
  },

  'bad-signature': async (setup, source) => {
    const key = await createOriginSigningKey()
    await setup.origin.publish({ provider: source, version: '1.0.0', key, listedKeys: [setup.origin.key] })
    return {}
  },
  'not-signed': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0', key: null })
    return {}
  },
  'checksum-mismatch': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    setup.origin.fault({ provider: withoutHost(source), kind: 'archive' }, { wrongBytes: true })
    return {}
  },
  'disk-full': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0', platforms: OWN, archiveBytes: 2_000_000 })
    return {}
  },
  'too-large': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0', platforms: OWN, archiveBytes: 4_000_000 })
    return {}
  },
  'checksum-missing': async ({ origin }, provider) => {
    await origin.publish({ provider, version: '1.0.0', platforms: OWN, sums: () => `${'0'.repeat(64)}  other.zip\n` })
    return {}
  },
  'signature-missing': async ({ origin }, provider) => {
    await origin.publish({ provider, version: '1.0.0', platforms: OWN, key: null, listedKeys: [origin.key] })
    return {}
  },
  'archive-unsafe': async ({ origin }) => {
    const source = `${UNSIGNED_HOST}/acme/archive-unsafe`
    await origin.publish({
      provider: source,
      version: '1.0.0',
      key: null,
      archive: () => Buffer.from('not a zip file'),
    })
    return { source }
  },
  'unsigned-in-registry': async ({ origin, mirror }) => {
    const source = `${UNSIGNED_HOST}/acme/unsigned-in-registry`
    await origin.publish({ provider: source, version: '1.0.0', key: null })
    // OpenTofu accepts it by default.
    const env = { OPENTOFU_ENFORCE_GPG_VALIDATION: 'true' }
    return { source, env, cliConfig: registryCliConfig(mirror.url, UNSIGNED_HOST) }
  },
  'platform-missing-in-registry': async ({ origin, mirror }, provider) => {
    await origin.publish({ provider, version: '1.0.0', platforms: [OTHER_PLATFORM] })
    return { cliConfig: registryCliConfig(mirror.url, EXAMPLE_REGISTRY_HOST) }
  },
  'checksums-invalid': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0', sums: () => 'not a list of checksums\n' })
    return {}
  },

  'incomplete-lock': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    return {}
  },
  'lock-of-another-platform': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    const lock = ['providers', 'lock', `-net-mirror=${setup.mirror.baseUrl}`, `-platform=${OTHER_PLATFORM}`]
    return { commands: [lock, ['init', '-lockfile=readonly']] }
  },
  'locked-version-gone': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.1.0' })
    const hash = `h1:${'A'.repeat(43)}=`
    return { lockFile: `provider "${source}" {\n  version = "1.0.0"\n  hashes  = ["${hash}"]\n}\n` }
  },
  'lock-goes-past': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    return { env: airGappedEnv(setup), commands: [['providers', 'lock']] }
  },
  'direct-goes-past': async (setup, source) => {
    await setup.origin.publish({ provider: source, version: '1.0.0' })
    return { env: airGappedEnv(setup), cliConfig: networkMirrorConfig(setup.mirror.baseUrl, { direct: true }) }
  },
}

/** Returns the client's output. Each scenario has its own provider, so that scenarios do not interfere. */
export async function runFailureScenario(setup: TroubleshootingSetup, name: string): Promise<string> {
  const source = `${EXAMPLE_REGISTRY_HOST}/acme/${name}`
  const options = await FAILURE_SCENARIOS[name]?.(setup, source)
  return runScenarioClient(setup, { source, ...options })
}

/** The test origin's faults omit the host for providers of its first host. */
function withoutHost(source: string): string {
  return source.replace(`${EXAMPLE_REGISTRY_HOST}/`, '')
}
