import { access, constants, lstat, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { findWriter } from '../../terraform/hcl/lock-file-format.ts'
import { clientOfRegistry } from '../../terraform/protocol/default-registry.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import { createCacheDirectory } from '../built-in-mirror/local-mirror.ts'
import type { CommandRunner, Ending } from '../exec/child-process.ts'
import type { Session } from '../exec/session.ts'
import type { OpenMirror } from '../open-mirror.ts'
import { findCacheLimit } from '../user-directories.ts'
import type { InitCommand } from './init-command.ts'
import { listInstalledItems } from './installed-items.ts'
import {
  createStaging,
  type InstalledProvider,
  listInstalledProviders,
  settleStaging,
  unshare,
} from './installed-providers.ts'
import { type LockEntry, offerHashes, parseLockEntries } from './lock-entries.ts'
import { PLATFORM, type PreparedProvider, prepareProvider, runVersionCommand } from './prepare-provider.ts'
import { ProviderSources, withoutAutomaticCache } from './provider-sources.ts'
import { ProviderStore } from './provider-store.ts'

const LOCK_FILE = '.terraform.lock.hcl'
const PARALLEL_PROVIDERS = 6
const PREPARE_LIMIT_MS = 30 * 60_000
/** A mirror that has evicted an archive fetches it again before it responds, and counts the use without us. */
const REPORT_USE_LIMIT_MS = 1_000

export interface InitParts {
  readonly session: Session
  /** Undefined if it cannot be reached. */
  readonly mirror: OpenMirror | undefined
  readonly runner: CommandRunner
  readonly env: NodeJS.ProcessEnv
  readonly warn: (text: string) => void
}

/** What is in place for one `init`. Disposing of it leaves the lock file and `.terraform` as the client alone would have. */
interface Offer extends AsyncDisposable {
  readonly env: NodeJS.ProcessEnv
  readonly providers: readonly PreparedProvider[]
  readonly store: ProviderStore | undefined
}

/**
 * Runs one `init`, with its locked providers unpacked beforehand. Only the time changes: whatever is in doubt is left to
 * the client, and the session's report says why. `TF_CLI_CONFIG_FILE` in `env` names the redirected configuration.
 * @throws the system error if the client cannot be started
 */
export async function runInit(init: InitCommand, parts: InitParts, { isRetry = false } = {}): Promise<Ending> {
  const { session, mirror, runner, env, warn } = parts
  const skipped: string[] = []
  const listInstalled = async () => (mirror ? await listInstalledItems(init, mirror.profile) : [])
  const before = await listInstalled()
  const offer =
    init.installsProviders && session.settings.prepare && mirror
      ? await createOffer(init, { ...parts, mirror }, skipped).catch((error: Error) => void skipped.push(error.message))
      : undefined
  const { providers = [], store } = offer ?? {}
  if (init.installsProviders && !runner.interrupted.aborted)
    await unshareOthers(init, providers, session).catch((error: Error) => warn(error.message))
  const ending = await runner.run(init.words, offer?.env ?? env).finally(() => offer?.[Symbol.asyncDispose]())
  if (ending !== 0 && !isRetry && !runner.interrupted.aborted) {
    const damaged = await Promise.all(providers.map(({ digest, manifest }) => store?.removeIfDamaged(digest, manifest)))
    if (damaged.includes(true)) {
      warn('a provider in the cache was damaged; replacing it and running init again')
      return await runInit(init, parts, { isRetry: true })
    }
  }
  const installed = ending === 0 ? await listInstalled() : []
  const used = providers.filter(({ entry }) => installed.includes(nameOf(entry)))
  await Promise.allSettled([
    ...used.filter(({ isNew }) => !isNew).map((provider) => mirror && reportUse(provider, mirror)),
    providers.some(({ isNew }) => isNew) && store?.trim(findCacheLimit()),
    session.addReport({
      prepared: used.filter((each) => !each.isInstalled).map(({ entry }) => nameOf(entry)),
      skipped,
      installed,
      added: installed.filter((item) => !before.includes(item)),
    }),
  ])
  return ending
}

async function createOffer(
  init: InitCommand,
  parts: InitParts & { mirror: OpenMirror },
  skipped: string[],
): Promise<Offer | undefined> {
  const { session, mirror, runner, env } = parts
  await settleStaging(init.dataDirectory)
  const file = join(init.directory, LOCK_FILE)
  const text = await readFile(file, 'utf8').catch(() => '')
  const entries = parseLockEntries(text)?.filter((entry) => !isOfOtherClient(entry, text, init))
  if (entries === undefined) throw new Error(`${file} is not understood`)
  const installed = await listInstalledProviders(init.dataDirectory)
  if (entries.length === 0) return undefined
  const { TF_CLI_CONFIG_FILE: redirected = '' } = env
  const sources = new ProviderSources(init, await readFile(redirected, 'utf8'))
  const obstacle = sources.findObstacle(env)
  if (obstacle !== undefined) throw new Error(obstacle)

  const store = new ProviderStore(await createCacheDirectory())
  let client: ReturnType<typeof runVersionCommand> | undefined
  const common = {
    init,
    env,
    session,
    store,
    connection: mirror.connection,
    canWriteLockFile: !init.isLockReadOnly && (await isWritable(file, init.directory)),
    describeClient: () => (client ??= runVersionCommand(init, env)),
    signal: AbortSignal.any([runner.interrupted, AbortSignal.timeout(PREPARE_LIMIT_MS)]),
  }
  const limit = new ConcurrencyLimit(PARALLEL_PROVIDERS)
  const findInstalled = (entry: LockEntry) => installed.find((each) => isOf(entry, each) && each.platform === PLATFORM)
  const results = await Promise.all(
    entries.map((entry) =>
      limit
        .run(async () => {
          sources.assertFromMirror(entry.address, session.settings)
          return await prepareProvider(entry, findInstalled(entry), common)
        })
        .catch((error: Error) => void skipped.push(`${entry.source} ${entry.version}, because ${error.message}`)),
    ),
  )
  const providers = results.filter((provider) => provider !== undefined)
  const offered = providers.filter(({ isInstalled }) => !isInstalled)

  await using undo = new AsyncDisposableStack()
  const incomplete = offered.filter(({ missingHashes }) => missingHashes.length > 0)
  if (incomplete.length > 0) {
    // If another `init` installed the providers first, our client would not adopt the hashes, and we would take them back.
    undo.use(await store.lockRootModule(init.directory, common.signal))
    const additions = new Map(incomplete.map(({ entry, missingHashes }) => [entry, missingHashes]))
    undo.use(await offerHashes({ file, text }, additions))
  }
  const config = `${redirected}.prepared`
  if (offered.length > 0) {
    undo.defer(() => settleStaging(init.dataDirectory))
    const staging = await createStaging(init.dataDirectory)
    await writeFile(config, sources.withFilesystemMirror(staging), { mode: 0o600 })
    const mayLink = session.settings.linkMode === 'link'
    for (const { entry, digest, manifest } of offered) {
      await store.copyTo(digest, manifest, join(staging, entry.source, entry.version, PLATFORM), { mayLink })
      const outdated = findInstalled(entry)
      if (outdated !== undefined) await rm(outdated.path, { recursive: true })
    }
  }
  const opened = undo.move()
  const offerEnv = offered.length > 0 ? { ...withoutAutomaticCache(env), TF_CLI_CONFIG_FILE: config } : env
  return { env: offerEnv, providers, store, [Symbol.asyncDispose]: () => opened.disposeAsync() }
}

/** The client may reinstall a version that it can choose and that was not prepared. */
async function unshareOthers(
  init: InitCommand,
  prepared: readonly PreparedProvider[],
  { settings }: Session,
): Promise<void> {
  const entries = parseLockEntries(await readFile(join(init.directory, LOCK_FILE), 'utf8').catch(() => '')) ?? []
  for (const each of await listInstalledProviders(init.dataDirectory)) {
    const entry = entries.find(({ source }) => source === each.source)
    const isOutdated = !init.isUpgrade && entry !== undefined && !isOf(entry, each)
    const isLeftAlone = isOutdated || prepared.some(({ entry }) => isOf(entry, each))
    if (!isLeftAlone || settings.linkMode === 'copy') await unshare(each)
  }
}

/** After a team has switched clients, the entries for the registry of the previous one are dropped, not installed. */
function isOfOtherClient({ address }: LockEntry, lockFile: string, { client }: InitCommand): boolean {
  const owner = clientOfRegistry(address.hostname) ?? client
  return owner !== client && owner === findWriter(lockFile, [])
}

function isOf(entry: LockEntry, { source, version }: InstalledProvider): boolean {
  return entry.source === source && entry.version === version
}

/** A lock file that is a link, or that has no write permission, is left alone even by root. */
async function isWritable(file: string, directory: string): Promise<boolean> {
  const found = await lstat(file)
  const canReplace = await access(directory, constants.W_OK).then(
    () => true,
    () => false,
  )
  return canReplace && found.isFile() && (found.mode & 0o200) !== 0
}

/** The client requested no archive. A request for one byte keeps the mirror's usage and eviction order right. */
async function reportUse({ archive }: PreparedProvider, { connection }: OpenMirror): Promise<void> {
  const signal = AbortSignal.timeout(REPORT_USE_LIMIT_MS)
  const response = await connection.request(archive, { headers: { range: 'bytes=0-0' }, signal })
  response.on('error', () => undefined).resume()
}

function nameOf({ address, version }: LockEntry): string {
  return `${formatProviderAddress(address)} ${version} ${PLATFORM}`
}
