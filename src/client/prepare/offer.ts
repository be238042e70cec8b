import { access, constants, lstat, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { fallbackIfFileMissing } from '../../base/files/storage-error.ts'
import { withWaitNotice } from '../../command-line/terminal/output.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { detectLockFileClient } from '../../terraform/hcl/lock-file-format.ts'
import { findClientByDefaultRegistry } from '../../terraform/protocol/default-registry.ts'
import { createCacheDirectory } from '../cache-directory.ts'
import { readDeclaredProviders } from './declared-providers.ts'
import type { ParsedInitCommand } from './init-command.ts'
import {
  createProviderStagingDirectory,
  finalizeStagedProviders,
  isSameProviderVersion,
  listInstalledProviders,
} from './installed-providers.ts'
import {
  formatLockFileAddress,
  LOCK_FILE_PLACEHOLDER_HASH,
  type LockFileEntry,
  type LockFileSnapshot,
  readLockFileSnapshot,
  writePendingLockEntries,
} from './lock-entries.ts'
import {
  CURRENT_PLATFORM,
  detectClientVersion,
  type ExecPreparedProvider,
  prepareProviderForExec,
} from './prepare-provider.ts'
import { ProviderInstallationSources, withoutTerragruntPluginCache } from './provider-sources.ts'
import { type ExecTrialInitParts, hasPipedVariableFile, resolveVersionsByTrialInit } from './trial-init.ts'
import { UnpackedProviderStore } from './unpacked-provider-store.ts'
import { findWrapperIncompatibility, mayBeTerraformWrapper } from './wrapper.ts'

const PARALLEL_PROVIDERS = 6
const PREPARE_LIMIT_MS = 30 * 60_000

type OfferParts = Omit<ExecTrialInitParts, 'lockFile' | 'sources'>

/** The unpacked providers that are offered to one `init`. */
export interface PreparedInit {
  /** The command and the environment that make the client take the offer. */
  readonly argv: readonly string[]
  readonly env: NodeJS.ProcessEnv
  /** The versions that the client is expected to install. */
  readonly expected: readonly LockFileEntry[]
  /** Why any other version is not expected. */
  readonly otherwise: string
  /** The expected providers that are prepared. */
  readonly providers: readonly ExecPreparedProvider[]
  readonly store: UnpackedProviderStore | undefined
  /** Leaves the lock file and `.terraform` as the client alone would have. False if that needs another run. */
  withdraw(hasSucceeded: boolean): Promise<boolean>
}

/**
 * Unpacks the providers that an `init` will install, and offers them to the client as a filesystem mirror. `skip`
 * receives the reason for each provider that is left to the client.
 * @throws Error with the reason if no provider can be prepared
 */
export async function prepareProvidersForInit(
  init: ParsedInitCommand,
  given: OfferParts,
  skip: (error: Error, entry: LockFileEntry) => void,
): Promise<PreparedInit> {
  const { session, connection, runner, env } = given
  await finalizeStagedProviders(init.dataDirectory)
  const lockFile = await readLockFileSnapshot(join(init.directory, LOCK_FILE_NAME))
  const sources = new ProviderInstallationSources(
    init,
    await readFile(env.TF_CLI_CONFIG_FILE ?? '', 'utf8'),
    session.settings,
  )
  const canWriteLockFile = !init.isLockReadOnly && (await isWritable(lockFile.path))
  const { clientVersion, ...forecast } = await predictProviderVersions(
    init,
    { ...given, lockFile, sources },
    canWriteLockFile,
  )
  const { expected } = forecast
  if (expected.length === 0) return { ...forecast, env, providers: [], store: undefined, withdraw: async () => true }

  const store = new UnpackedProviderStore(await createCacheDirectory())
  const signal = AbortSignal.any([runner.interrupted, AbortSignal.timeout(PREPARE_LIMIT_MS)])
  let version = clientVersion === undefined ? undefined : Promise.resolve(clientVersion)
  const getClientVersion = () => (version ??= detectClientVersion(init, env))
  const parts = { init, env, session, store, connection, canWriteLockFile, getClientVersion, signal }
  const installed = (await listInstalledProviders(init.dataDirectory)).filter(
    ({ platform }) => platform === CURRENT_PLATFORM,
  )
  const findInstalled = (entry: LockFileEntry) => installed.find((each) => isSameProviderVersion(entry, each))
  const limit = new ConcurrencyLimit(PARALLEL_PROVIDERS)
  const results = await Promise.all(
    expected.map((entry) =>
      limit
        .run(async () => {
          const reason = sources.findOtherSource(entry.address)
          if (reason !== undefined) throw new Error(reason)
          return await prepareProviderForExec(entry, findInstalled(entry), parts)
        })
        .catch((error: Error) => void skip(error, entry)),
    ),
  )
  const providers = results.filter((provider) => provider !== undefined)
  const offered = providers.filter((provider) => !provider.isInstalled)

  await using undo = new AsyncDisposableStack()
  let hasSucceeded = false
  let isFinal = true
  const completed = offered
    .filter(
      ({ entry, missingHashes }) =>
        missingHashes.length > 0 || (canWriteLockFile && entry.hashes.includes(LOCK_FILE_PLACEHOLDER_HASH)),
    )
    .map(({ entry, missingHashes }) => ({ ...entry, hashes: [...entry.hashes, ...missingHashes] }))
  if (completed.length > 0) {
    // If another `init` installed the providers first, our client would not adopt the entries, and we would revert
    // them.
    const locking = store.lockRootModule(init.directory, signal)
    undo.use(await withWaitNotice(`waiting for another init in ${init.directory}`, locking))
    const revertEntries = await writePendingLockEntries(lockFile, completed)
    undo.defer(async () => {
      isFinal = await revertEntries(hasSucceeded)
    })
  }
  const config = `${env.TF_CLI_CONFIG_FILE}.prepared`
  if (offered.length > 0) {
    undo.defer(() => finalizeStagedProviders(init.dataDirectory))
    const staging = await createProviderStagingDirectory(init.dataDirectory)
    await writeFile(config, sources.withFilesystemMirror(staging), { mode: 0o600 })
    const mayLink = session.settings.linkMode === 'link'
    for (const { entry, digest, manifest } of offered) {
      const staged = join(staging, entry.source, entry.version, CURRENT_PLATFORM)
      await store.copyTo(digest, manifest, staged, { mayLink })
      const outdated = findInstalled(entry)
      if (outdated === undefined) continue
      await rm(outdated.path, { recursive: true })
      // A client that fails early installs nothing in its place, and other root modules may share the directory.
      undo.defer(() => symlink(staged, outdated.path, 'junction').catch(() => undefined))
    }
  }
  const opened = undo.move()
  const offerEnv = offered.length > 0 ? { ...withoutTerragruntPluginCache(env), TF_CLI_CONFIG_FILE: config } : env
  const withdraw = async (isSuccess: boolean): Promise<boolean> => {
    hasSucceeded = isSuccess
    await opened.disposeAsync()
    return isFinal
  }
  return { ...forecast, env: offerEnv, providers, store, withdraw }
}

/**
 * The versions come from the lock file. If the client must choose any, a trial `init` reveals its choice.
 * @throws Error with the reason if no provider can be prepared
 */
async function predictProviderVersions(
  init: ParsedInitCommand,
  parts: ExecTrialInitParts,
  canWriteLockFile: boolean,
): Promise<Pick<PreparedInit, 'expected' | 'otherwise' | 'argv'> & { readonly clientVersion?: string | undefined }> {
  const { lockFile, sources, env } = parts
  if (lockFile.entries === undefined) throw new Error(`${lockFile.path} is not understood`)
  const locked = lockFile.entries.filter((entry) => !belongsToOtherClient(entry, lockFile, init))
  const binding = init.isUpgrade ? [] : locked
  const mayChoose = await mayChooseVersions(init, binding, parts)
  const isWrapped = await mayBeTerraformWrapper(init, env)
  if (mayChoose || binding.length > 0 || init.fromModule) {
    const blocker = sources.findBlocker(env) ?? (isWrapped ? await findWrapperIncompatibility(init, parts) : undefined)
    if (blocker !== undefined) throw new Error(blocker)
  }
  const withoutTrial = (otherwise: string) => ({ expected: binding, otherwise, argv: init.argv })
  if (!mayChoose)
    return withoutTrial(
      'it was not locked, and comes from a mirror of yours, or only a remote module or the state needs it',
    )
  if (!canWriteLockFile) return withoutTrial('it was not locked, and the lock file is read-only or a link')
  // A wrapper may react to the trial's failure. Without the wrapper's settings, the client may choose other versions.
  if (isWrapped)
    return withoutTrial('it was not locked, and the client may be started by a wrapper or a version manager')
  if (await hasPipedVariableFile(init)) return withoutTrial('it was not locked, and a variable file is a pipe')

  const { chosen, clientVersion, hasInstalledModules } = await resolveVersionsByTrialInit(init, parts)
  const withHashes = chosen.map((entry) => locked.find((each) => isSameProviderVersion(each, entry)) ?? entry)
  return {
    expected: [...new Map([...withHashes, ...binding].map((entry) => [entry.source, entry])).values()],
    clientVersion,
    otherwise: 'the trial init, which has no backend, input or registry tokens, did not choose it',
    // The client would download all modules once more.
    argv: init.isUpgrade && hasInstalledModules ? [...init.argv, '-get=false'] : init.argv,
  }
}

/** A lock file with all declared providers is assumed to be complete, so that a typical `init` needs no trial. */
async function mayChooseVersions(
  init: ParsedInitCommand,
  binding: readonly LockFileEntry[],
  { sources, env }: ExecTrialInitParts,
): Promise<boolean> {
  const { addresses, mayBeMore } = await readDeclaredProviders(init, env)
  const unlocked = addresses.filter(
    (address) => !binding.some(({ source }) => source === formatLockFileAddress(address)),
  )
  return (
    unlocked.some((address) => sources.findOtherSource(address) === undefined) || (mayBeMore && binding.length === 0)
  )
}

/** After a team has switched clients, the entries for the registry of the previous one are dropped, not installed. */
function belongsToOtherClient(
  { address }: LockFileEntry,
  { text = '' }: LockFileSnapshot,
  { client }: ParsedInitCommand,
): boolean {
  const owner = findClientByDefaultRegistry(address.hostname) ?? client
  return owner !== client && owner === detectLockFileClient(text, [])
}

/** A symbolic link is left alone. Like the clients, we replace the file, so its own mode matters only on Windows. */
async function isWritable(file: string): Promise<boolean> {
  const found = await fallbackIfFileMissing(lstat(file), undefined)
  const canReplace = await access(dirname(file), constants.W_OK).then(
    () => true,
    () => false,
  )
  return (
    canReplace &&
    (found === undefined || (found.isFile() && (process.platform !== 'win32' || (found.mode & 0o200) !== 0)))
  )
}
