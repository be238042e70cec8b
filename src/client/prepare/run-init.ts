import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { hasErrorCode } from '../../base/errors.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { DEFAULT_REGISTRIES } from '../../terraform/protocol/default-registry.ts'
import { formatProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { CommandExitStatus, ExecChildProcessRunner } from '../exec/child-process.ts'
import type { ExecSession } from '../exec/session.ts'
import type { SkippedProvider } from '../exec/summary.ts'
import type { ConnectedMirror } from '../mirror-connection.ts'
import { findClientCacheSizeLimit } from '../user-directories.ts'
import type { ParsedInitCommand } from './init-command.ts'
import { listInstalledItems } from './installed-items.ts'
import {
  isSameProviderVersion,
  listInstalledProviders,
  replaceProviderHardLinksWithCopies,
} from './installed-providers.ts'
import { type LockFileEntry, readLockFileSnapshot } from './lock-entries.ts'
import { prepareProvidersForInit } from './offer.ts'
import { type BanVerdict, checkPluginCache } from './plugin-cache.ts'
import { CURRENT_PLATFORM, type ExecPreparedProvider } from './prepare-provider.ts'

export interface RunInitParts {
  readonly session: ExecSession
  /** Undefined if it cannot be reached. */
  readonly mirror: ConnectedMirror | undefined
  readonly runner: ExecChildProcessRunner
  readonly env: NodeJS.ProcessEnv
  readonly warn: (text: string) => void
}

/** Why a provider was not prepared. Without `entry`, none was. */
interface Skip {
  readonly error: Error
  readonly entry: LockFileEntry | undefined
}

/**
 * Runs one `init`, with its providers unpacked beforehand. This changes only its speed: any doubtful provider is left
 * to the client, and the session's report says why. `TF_CLI_CONFIG_FILE` in `env` names the redirected configuration.
 * The exit code becomes 1 if the client took a banned version from its plugin cache.
 * @throws the system error if the client cannot be started
 */
export async function runInitWithPreparedProviders(
  init: ParsedInitCommand,
  parts: RunInitParts,
  { isRetry = false, prepare = parts.session.settings.prepare } = {},
): Promise<CommandExitStatus> {
  const { session, mirror, runner, env, warn } = parts
  const skipped: Skip[] = []
  const skip = (error: Error, entry?: LockFileEntry) => void skipped.push({ error, entry })
  const listInstalled = async () => (mirror ? await listInstalledItems(init, mirror.profile) : [])
  const before = await listInstalled()
  const offer =
    init.installsProviders && prepare && mirror
      ? await prepareProvidersForInit(init, { ...parts, connection: mirror.connection }, skip).catch(skip)
      : undefined
  const { providers = [], store } = offer ?? {}
  if (init.installsProviders && !runner.interrupted.aborted)
    await copyUnpreparedProviders(init, providers, session).catch((error: Error) => warn(error.message))
  using check = await checkPluginCache(init, mirror?.connection, { session, env: offer?.env ?? env })
  const exitStatus = await runner.run(offer?.argv ?? init.argv, offer?.env ?? env).catch(async (error: unknown) => {
    await offer?.withdraw(false)
    throw error
  })
  if ((await offer?.withdraw(exitStatus === 0)) === false) {
    warn('the client did not install a prepared provider; running init again so that the lock file is complete')
    return await runInitWithPreparedProviders(init, parts, { prepare: false })
  }
  if (exitStatus !== 0 && !isRetry && !runner.interrupted.aborted) {
    const damaged = await Promise.all(providers.map(({ digest, manifest }) => store?.removeIfDamaged(digest, manifest)))
    if (damaged.includes(true)) {
      warn('a provider in the cache was damaged; replacing it and running init again')
      return await runInitWithPreparedProviders(init, parts, { isRetry: true })
    }
  }
  const installed = exitStatus === 0 ? await listInstalled() : []
  const added = installed.filter((item) => !before.includes(item))
  const verdicts = (exitStatus === 0 && (await check?.finish())) || []
  const status = (await rejectBanned(init, verdicts, { installed, added, warn })) ? 1 : exitStatus
  const unmirrored = listUnmirrored(session)
  const direct = unmirrored.length === 0 ? [] : await listInstalledItems(init, { origins: unmirrored, git: {} })
  const unexpected = added.filter(
    (item) => item.endsWith(CURRENT_PLATFORM) && offer?.expected.map(formatWarmLine).includes(item) === false,
  )
  const used = providers.filter(({ entry }) => installed.includes(formatWarmLine(entry)))
  const present = skipped.length > 0 ? await listInstalledProviders(init.dataDirectory) : []
  const isAbsent = ({ entry }: Skip) => entry && !present.some((each) => isSameProviderVersion(entry, each))
  // After a success, an absent provider was not needed. After a failure, the mirror's errors are reported as the client
  // received them.
  const reasons = skipped.filter((each) => (status === 0 ? !isAbsent(each) : !isRejectedByMirror(each)))
  const lockFile = join(init.directory, LOCK_FILE_NAME)
  const hasFailed = exitStatus !== 0 && typeof exitStatus === 'number' && !runner.interrupted.aborted
  await Promise.allSettled([
    hasFailed &&
      reportRequirements(init, parts).catch((error: Error) => warn(`cannot tell what init needed: ${error.message}`)),
    ...used.filter(({ isNew }) => !isNew).map((provider) => mirror?.connection.reportUse(provider.archive)),
    providers.some(({ isNew }) => isNew) && store?.trim(findClientCacheSizeLimit()),
    session.addReport({
      prepared: used
        .filter((each) => !each.isInstalled)
        .map(({ entry, verifier = lockFile }) => ({ item: formatWarmLine(entry), verifier })),
      skipped: [
        ...reasons.map(describeSkip),
        ...(offer ? unexpected.map((item) => ({ item, reason: offer.otherwise })) : []),
      ],
      installed,
      added,
      checked: verdicts.map(formatWarmLine),
      bypassed: describeUnmirrored(direct, session),
    }),
  ])
  return status
}

function isRejectedByMirror({ error }: Skip): boolean {
  return hasErrorCode(error, 'UPSTREAM_STATUS') && error.fields.detail !== undefined
}

function describeSkip({ error, entry }: Skip): SkippedProvider {
  return { item: entry && `${entry.source} ${entry.version}`, reason: error.message }
}

/** Whether the client has kept a banned version. Until it ends, any entry of the lock file may prove unused. */
async function rejectBanned(
  { dataDirectory }: ParsedInitCommand,
  verdicts: readonly BanVerdict[],
  { installed, added, warn }: { installed: string[]; added: string[]; warn: RunInitParts['warn'] },
): Promise<boolean> {
  const banned = verdicts.filter((each) => each.ban && installed.includes(formatWarmLine(each)))
  for (const each of banned) {
    warn(`init failed: ${each.ban}; "init -upgrade" replaces the version in ${LOCK_FILE_NAME}`)
    // Otherwise Terragrunt's next run would skip `init`, and start the provider.
    const path = join(dataDirectory, 'providers', each.source, each.version, CURRENT_PLATFORM)
    if (added.includes(formatWarmLine(each))) await rm(path, { recursive: true, force: true })
  }
  return banned.length > 0
}

async function reportRequirements(init: ParsedInitCommand, { session, env, runner }: RunInitParts): Promise<void> {
  const { readFailedInitRequirements } = await import('./init-requirements.ts')
  const needs = await readFailedInitRequirements(init, { env, session }, runner.interrupted)
  const addresses = needs.map(({ address }) => address)
  await session.addReport({ needs, bypassed: describeUnmirrored(addresses, session) })
}

/** The public registries that clients contact directly. A hidden registry looks the same as an unconfigured one. */
function listUnmirrored({ settings }: ExecSession): string[] {
  return Object.values(DEFAULT_REGISTRIES).filter((host) => !settings.origins.includes(host))
}

function describeUnmirrored(items: readonly string[], session: ExecSession): string[] {
  return listUnmirrored(session)
    .filter((host) => items.some((item) => item.includes(`${host}/`)))
    .map((host) => `any download from ${host} (not mirrored; the operator can add it to "origins" or to your policy)`)
}

/** The client may reinstall a version that it can choose and that was not prepared. */
async function copyUnpreparedProviders(
  init: ParsedInitCommand,
  prepared: readonly ExecPreparedProvider[],
  { settings }: ExecSession,
): Promise<void> {
  const { entries = [] } = await readLockFileSnapshot(join(init.directory, LOCK_FILE_NAME))
  for (const each of await listInstalledProviders(init.dataDirectory)) {
    const entry = entries.find(({ source }) => source === each.source)
    const isOutdated = !init.isUpgrade && entry !== undefined && !isSameProviderVersion(entry, each)
    const isLeftAlone = isOutdated || prepared.some(({ entry }) => isSameProviderVersion(entry, each))
    if (!isLeftAlone || settings.linkMode === 'copy') await replaceProviderHardLinksWithCopies(each)
  }
}

function formatWarmLine({ address, version }: LockFileEntry): string {
  return `${formatProviderAddress(address)} ${version} ${CURRENT_PLATFORM}`
}
