import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { parseJsonObject } from '../../base/json.ts'
import type { Session } from '../exec/session.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import { findCacheLimit } from '../user-directories.ts'
import type { InitCommand } from './init-command.ts'
import { canStart, type InstalledProvider, isUsable } from './installed-providers.ts'
import type { LockEntry } from './lock-entries.ts'
import type { Manifest, ProviderStore } from './provider-store.ts'
import {
  fetchContentHashes,
  fetchPublishedPackage,
  fetchVerifiedHash,
  type PublishedPackage,
} from './published-package.ts'

const GO_NAMES: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386', win32: 'windows' }
const VERSION_LIMIT_MS = 10_000

/** The platform of this machine in Go's names: `linux_amd64`. */
export const PLATFORM = [process.platform, process.arch].map((name) => GO_NAMES[name] ?? name).join('_')

export interface PreparationParts {
  readonly init: InitCommand
  readonly env: NodeJS.ProcessEnv
  readonly session: Session
  readonly connection: MirrorConnection
  readonly store: ProviderStore
  readonly canWriteLockFile: boolean
  readonly describeClient: () => Promise<ClientVersion>
  readonly signal: AbortSignal
}

/** A locked provider that is unpacked and matches the lock file. */
export interface PreparedProvider extends PublishedPackage {
  readonly entry: LockEntry
  readonly manifest: Manifest
  /** True if `.terraform` has it already, so that the client needs no offer. */
  readonly isInstalled: boolean
  /** True if this call fetched the archive. */
  readonly isNew: boolean
  /** What the client would have added to the lock entry. */
  readonly missingHashes: readonly string[]
}

interface ClientVersion {
  readonly version: string
  readonly platform: string
}

/**
 * Gets one locked provider into the store. Undefined if the client will accept what is in `.terraform`.
 * @throws Error with the reason if the provider must be left to the client
 */
export async function prepareProvider(
  entry: LockEntry,
  installed: InstalledProvider | undefined,
  parts: PreparationParts,
): Promise<PreparedProvider | undefined> {
  const { init, env, session, connection, store, canWriteLockFile, signal } = parts
  const isLocked = (hash: string): boolean => entry.hashes.includes(hash)
  const request = { client: init.client, env, platform: PLATFORM, signal }
  const published = await fetchPublishedPackage(connection, entry, request)
  const { digest } = published
  const stored = await store.find(digest)
  const isKept = installed !== undefined && (stored === undefined || (await isUsable(installed, stored)))
  if (isKept && stored !== undefined && isLocked(stored.h1)) {
    return { ...published, entry, manifest: stored, isInstalled: true, isNew: false, missingHashes: [] }
  }
  if (isKept || !canWriteLockFile) {
    const hashes = stored ? [stored.h1] : await fetchContentHashes(connection, entry, request)
    const isMissing = hashes.length > 0 && !hashes.some(isLocked)
    if (isKept && !isMissing && (await canStart(installed))) return undefined
    if (!canWriteLockFile && isMissing)
      throw new Error(`the lock file is read-only and has no h1: hash for ${PLATFORM}`)
  }
  if (init.isUpgrade && stored === undefined) throw new Error('-upgrade may choose another version')

  const assertLocked = (manifest: Manifest): Manifest => {
    if (isLocked(`zh:${digest}`) || (isLocked(manifest.h1) && !manifest.hasDirectoryEntries)) return manifest
    throw new Error('it matches no hash in the lock file')
  }
  let isNew = false
  const note = `h1 of ${digest}`
  const manifest = await store.obtain(digest, {
    // A hash that is not locked yet will be, so the cache's word is not enough. The built-in mirror is part of that cache.
    isTrusted: async (h1) =>
      isLocked(h1) ||
      h1 === (await session.recall(note)) ||
      (!session.settings.isBuiltIn && h1 === (await fetchVerifiedHash(connection, entry, request))),
    unpack: async (work) => {
      isNew = true
      const unpacked = assertLocked(await download(published, work, parts))
      await session.remember(note, unpacked.h1)
      return unpacked
    },
    signal,
  })
  assertLocked(manifest)
  const missingHashes = await findMissingHashes(entry, [manifest.h1, ...published.signedHashes], published, parts)
  return { ...published, entry, manifest, isInstalled: false, isNew, missingHashes }
}

async function download(
  { archive, digest }: PublishedPackage,
  work: string,
  { connection, signal }: PreparationParts,
): Promise<Manifest> {
  const { unpackProvider } = await import('./unpack-provider.ts')
  const response = await connection.request(archive, { signal })
  if (response.statusCode !== 200) throw await connection.readRejection(response)
  return await unpackProvider(response, { work, digest, maxBytes: findCacheLimit(), signal }).finally(() =>
    response.destroy(),
  )
}

async function findMissingHashes(
  entry: LockEntry,
  [h1 = '', ...signed]: readonly string[],
  { statedHashes }: PublishedPackage,
  { init, canWriteLockFile, describeClient }: PreparationParts,
): Promise<string[]> {
  const isMissing = (hash: string): boolean => !entry.hashes.includes(hash)
  if (![h1, ...signed, ...statedHashes].some(isMissing) || (init.isLockReadOnly && !isMissing(h1))) return []
  const { version, platform } = await describeClient()
  if (platform !== PLATFORM) throw new Error(`the client is built for ${platform}`)
  const [major = 0, minor = 0] = version.split('.').map(Number)
  const missing = [...new Set([h1, ...signed, ...(major > 1 || minor >= 12 ? statedHashes : [])])].filter(isMissing)
  if (missing.length === 0 || (canWriteLockFile && entry.hashLine !== undefined)) return missing
  throw new Error('the lock file lacks hashes, and is read-only or not laid out as clients write it')
}

/** Runs the client's `version` command in the directory of the `init`, where a version manager makes the same choice. */
export async function runVersionCommand(
  { words: [program = ''] }: InitCommand,
  env: NodeJS.ProcessEnv,
): Promise<ClientVersion> {
  const options = { env: { ...env, CHECKPOINT_DISABLE: '1', TF_CLI_ARGS: '' }, timeout: VERSION_LIMIT_MS }
  const { stdout } = await promisify(execFile)(program, ['version', '-json'], options).catch(() => ({ stdout: '' }))
  const { terraform_version: version, platform } = parseJsonObject(stdout.slice(stdout.indexOf('{'))) ?? {}
  if (typeof version === 'string' && typeof platform === 'string') return { version, platform }
  throw new Error(`"${program} version -json" did not tell the client's platform`)
}
