import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import {
  formatModuleCalls,
  recommendedCliConfig,
  requestModuleDownload,
  type TestModuleCall,
} from '../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { createZipArchive } from '../fixtures/origin/provider-archive.ts'
import { fileReply } from '../fixtures/origin/reply.ts'
import { createWorkspace, credentialsConfig, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import { createTestCa, type TestCa } from '../fixtures/tls-fixture.ts'
import { createTokenConfig, getTestToken } from '../server/access/two-teams.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

/** The registry that the page's examples are about. */
export const EXAMPLE_REGISTRY_HOST = 'registry.acme.example'
/** A registry on the same server that requires a token, which the mirror does not have. */
export const PRIVATE_REGISTRY_HOST = 'private.acme.example'
/** A separate registry on the same server, because a rate limit delays all requests to its host. */
export const RATE_LIMITED_HOST = 'limited.acme.example'
/** A registry whose providers need no signature. */
export const UNSIGNED_HOST = 'unsigned.acme.example'
/** A registry whose certificate is not trusted. */
export const UNTRUSTED_HOST = 'untrusted.acme.example'

/** A module with the versions 1.0.0 and 1.1.0. The sealed mirror has cached only the first. */
export const SEALED_MIRROR_MODULE = `${EXAMPLE_REGISTRY_HOST}/acme/module-sealed/aws`

/** The version of every item that the global policy bans. */
export const BANNED_VERSION = '1.5.0'
/** The version of every item that only the policy of the token `payments` hides. */
export const TEAM_HIDDEN_VERSION = '3.0.0'

const DAY_MS = 86_400_000
const EVERYTHING = { providers: {}, modules: {}, git: {} }
const hideEverywhere = (version: string) => ({ '*/acme/*': `!= ${version}`, '*/acme/*/*': `!= ${version}` })
const ACCESS = {
  auth: {
    tokens: {
      ci: createTokenConfig('ci', { policy: 'all' }),
      payments: createTokenConfig('payments', { policy: 'payments' }),
      revoked: createTokenConfig('revoked', { revoked: true }),
      expired: createTokenConfig('expired', { policy: 'all', expires: '2020-01-01' }),
    },
  },
  policy: {
    providers: { exclude: ['*/acme/provider-banned'] },
    modules: { exclude: ['*/acme/module-banned/*'] },
    git: { exclude: ['*/git/acme/git-banned'] },
    versions: hideEverywhere(BANNED_VERSION),
    minimumAgeFor: { '*/acme/version-too-new 2.0.0': '3d' },
    ageFromFirstSeen: true,
  },
  policies: { all: EVERYTHING, payments: { ...EVERYTHING, versions: hideEverywhere(TEAM_HIDDEN_VERSION) } },
  admin: { tokens: { oncall: createTokenConfig('oncall', { role: 'read' }) } },
}

/** The servers that all scenarios share: an origin, its mirrors, and broken servers. */
export interface TroubleshootingSetup extends AsyncDisposable {
  readonly origin: TestOrigin
  /** Needs a token, has policies, and has no room for an archive of 2 MB. */
  readonly mirror: TestMirror
  /** Sealed, and empty except for one version of `SEALED_MIRROR_MODULE`. */
  readonly sealed: TestMirror
  /** Uses plain http, and queries the origin for every version list. */
  readonly plain: TestMirror
  /** Base URLs of servers that are not mirrors, by their defect. */
  readonly brokenServers: Record<BrokenServerKind, string>
  /** The CA certificates of all these servers. */
  readonly caPem: string
  /** Resources that scenarios open. They are closed with the setup. */
  readonly opened: AsyncDisposableStack
  /** Everything that any of the mirrors logged, in the text format. */
  log(): string
}

/** What is wrong with a server in the mirror's place. */
export type BrokenServerKind = (typeof BROKEN_SERVER_KINDS)[number]
const BROKEN_SERVER_KINDS = [
  ...(['expired', 'notYetValid', 'otherName', 'hangsUp'] as const),
  ...(['html', 'plainText', 'login', 'forbidden', 'altered', 'silent', 'torn'] as const),
] as const

/** The caller must dispose of the result. */
export async function startTroubleshootingSetup(): Promise<TroubleshootingSetup> {
  await using opened = new AsyncDisposableStack()
  const ca = await createTestCa()
  const origin = opened.use(
    await startOrigin({
      ca,
      hosts: [EXAMPLE_REGISTRY_HOST, PRIVATE_REGISTRY_HOST, RATE_LIMITED_HOST, UNSIGNED_HOST],
      tokens: { [PRIVATE_REGISTRY_HOST]: 'a-token' },
    }),
  )
  const start = async (config = {}, more = {}) => {
    const log = { format: 'text', level: 'info' }
    return opened.use(await startMirror({ origin, config: { log, upstream: { retries: 0 }, ...config }, ...more }))
  }
  const mirror = await start({
    ...ACCESS,
    origins: {
      [UNTRUSTED_HOST]: { address: origin.address },
      [UNSIGNED_HOST]: { verification: { signatures: 'whenListed' } },
    },
    archives: { maxSize: '1MB', maxArchiveSize: '3MB' },
    git: { [EXAMPLE_REGISTRY_HOST]: { include: ['git/acme/git-*'], address: origin.address } },
    hosts: { [EXAMPLE_REGISTRY_HOST]: { caFile: './origin-ca.pem' } },
  })
  await writeFile(join(mirror.directory, 'mirror-ca.pem'), mirror.caPem)
  const directory = await prepareCachedModule(opened, origin)
  const sealed = await start({ ...ACCESS, mode: 'sealed' }, { directory })
  const plain = await start({ listen: { port: 0, tls: 'off' }, freshness: { versions: '0s' } })
  const brokenServers = {} as Record<BrokenServerKind, string>
  for (const kind of BROKEN_SERVER_KINDS) brokenServers[kind] = await startBrokenServer(kind, { authority: ca, opened })
  const mirrors = [mirror, sealed, plain]
  const resources = opened.move()
  return {
    origin,
    mirror,
    sealed,
    plain,
    brokenServers,
    opened: resources,
    caPem: [ca.caPem, ...mirrors.map(({ caPem }) => caPem)].join('\n'),
    log: () => mirrors.map(({ logText }) => logText).join(''),
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

/** The path of a module archive at the origin. */
export const MODULE_ARCHIVE_PATH = '/files/module.zip'

/** Returns the directory of a stopped mirror that has cached `SEALED_MIRROR_MODULE`. */
async function prepareCachedModule(opened: AsyncDisposableStack, origin: TestOrigin): Promise<string> {
  const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from('# a module\n') })
  origin.page(EXAMPLE_REGISTRY_HOST, MODULE_ARCHIVE_PATH, fileReply(body, sha256))
  for (const version of ['1.0.0', '1.1.0']) {
    origin.publishModule({ module: SEALED_MIRROR_MODULE, version, location: MODULE_ARCHIVE_PATH })
  }
  const { path } = opened.use(await createTempDirectory())
  await using online = await startMirror({ origin, directory: path })
  await requestModuleDownload(online, SEALED_MIRROR_MODULE, '1.0.0')
  return path
}

/** Causes one failure, and returns the client options that run into it. */
export type FailureScenario = (
  setup: TroubleshootingSetup,
  source: string,
) => Promise<Partial<ScenarioClientOptions>> | Partial<ScenarioClientOptions>

/** What a client requests, and how. Everything else is as in the quick start. */
export interface ScenarioClientOptions {
  readonly source: string
  /** Called instead of requiring the provider `source`, through a `host` block beside the network mirror. */
  readonly module?: TestModuleCall
  readonly version?: string
  /** Base URL of the network mirror. Default: that of `setup.mirror`. */
  readonly url?: string
  /** Replaces the default CLI configuration. */
  readonly cliConfig?: string
  /** The name of the client's token, or null for none. Default: `ci`. */
  readonly token?: string | null
  /** Default: all CAs of the setup. */
  readonly caPem?: string
  readonly env?: Readonly<Record<string, string>>
  /** Replaces the configuration. */
  readonly mainTf?: string
  /** Text of a lock file to begin with. */
  readonly lockFile?: string
  /** Commands, one after the other; default `init`. */
  readonly commands?: readonly (readonly string[])[]
}

/** Runs the real CLI and returns its output. */
export async function runScenarioClient(setup: TroubleshootingSetup, options: ScenarioClientOptions): Promise<string> {
  const { source, module, version, url = setup.mirror.baseUrl, commands = [['init']], token = 'ci' } = options
  const base = url.replace(/providers\/$/, '')
  const defaultConfig = module ? recommendedCliConfig(base, EXAMPLE_REGISTRY_HOST) : networkMirrorConfig(url)
  const hosts = token === null ? [] : [new URL(url).host, EXAMPLE_REGISTRY_HOST, UNSIGNED_HOST]
  const credentials = hosts.map((host) => credentialsConfig(host, getTestToken(token ?? '')))
  await using workspace = await createWorkspace({
    providers: module ? {} : { widget: { source, ...(version === undefined ? {} : { version }) } },
    cliConfig: [options.cliConfig ?? defaultConfig, ...credentials].join(''),
    caPem: options.caPem ?? setup.caPem,
    env: options.env ?? {},
  })
  const mainTf = module ? formatModuleCalls({ net: module }) : options.mainTf
  if (mainTf !== undefined) await writeFile(join(workspace.dir, 'main.tf'), mainTf)
  if (options.lockFile !== undefined) await writeFile(join(workspace.dir, '.terraform.lock.hcl'), options.lockFile)
  let output = ''
  for (const args of commands) {
    const { stdout, stderr } = await workspace.run(args)
    output += stdout + stderr
  }
  return output.replaceAll(join(workspace.dir, '..'), '/home/you')
}

interface BrokenServerParts {
  readonly authority: TestCa
  readonly opened: AsyncDisposableStack
}

async function startBrokenServer(kind: BrokenServerKind, { authority, opened }: BrokenServerParts): Promise<string> {
  const names = kind === 'otherName' ? ['mirror.acme.example'] : ['localhost', '127.0.0.1']
  const certificate = await authority.issue(names, validityOf(kind))
  const server = createServer(certificate, (request, response) => {
    if (kind === 'silent') return
    const { status = 200, type = 'application/json', body } = getResponse(kind, request.url ?? '/')
    if (kind !== 'torn' || type === 'application/json') {
      response.writeHead(status, { 'content-type': type }).end(body)
      return
    }
    response.writeHead(status, { 'content-type': type, 'content-length': 1_000_000 })
    if (request.method === 'HEAD') response.end()
    else response.write(body, () => response.destroy())
  })
  if (kind === 'hangsUp') server.on('connection', (socket) => socket.destroy())
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  opened.defer(() => closeServer(server))
  return `https://localhost:${(server.address() as AddressInfo).port}/providers/`
}

function validityOf(kind: BrokenServerKind) {
  const at = (days: number) => new Date(Date.now() + days * DAY_MS)
  if (kind === 'expired') return { notBefore: at(-90), notAfter: at(-1) }
  if (kind === 'notYetValid') return { notBefore: at(1), notAfter: at(90) }
  return undefined
}

function getResponse(kind: BrokenServerKind, url: string): { status?: number; type?: string; body: string } {
  if (kind === 'login') return { status: 401, body: '{}' }
  if (kind === 'forbidden') return { status: 403, type: 'text/html', body: '<h1>Access denied</h1>' }
  if (kind === 'html') return { type: 'text/html', body: '<h1>Sign in to the network</h1>' }
  if (kind === 'plainText') return { type: 'text/plain', body: '{"versions":{"1.0.0":{}}}' }
  if (url.endsWith('/index.json')) return { body: '{"versions":{"1.0.0":{}}}' }
  if (!url.endsWith('.json')) return { type: 'application/zip', body: 'scanned' }
  const archive = { url: 'widget.zip', hashes: [`zh:${'0'.repeat(64)}`] }
  const platforms = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'darwin_amd64', 'windows_amd64']
  return { body: JSON.stringify({ archives: Object.fromEntries(platforms.map((each) => [each, archive])) }) }
}

async function closeServer(server: Server): Promise<void> {
  const closed = once(server, 'close')
  server.close()
  server.closeAllConnections()
  await closed
}
