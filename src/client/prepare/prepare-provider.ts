import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { promisify } from 'node:util'
import { parseJsonObject } from '../../base/json.ts'
import type { ExecSession } from '../exec/session.ts'
import type { MirrorConnection } from '../mirror-connection.ts'
import { findClientCacheSizeLimit } from '../user-directories.ts'
import type { ParsedInitCommand } from './init-command.ts'
import {
  canExecuteInstalledProvider,
  type InstalledProvider,
  isInstalledProviderUsable,
} from './installed-providers.ts'
import { LOCK_FILE_PLACEHOLDER_HASH, type LockFileEntry } from './lock-entries.ts'
import {
  type ExecProviderPackageMetadata,
  fetchKnownH1Hashes,
  fetchPackageMetadataFromMirror,
  fetchVerifiedH1Hash,
  verifyPackageSignatureForExec,
} from './package-metadata.ts'
import type { UnpackedProviderManifest, UnpackedProviderStore } from './unpacked-provider-store.ts'

const GO_NAMES: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386', win32: 'windows' }
const VERSION_LIMIT_MS = 10_000

/** The platform of this machine in Go's names: `linux_amd64`. */
export const CURRENT_PLATFORM = [process.platform, process.arch].map((name) => GO_NAMES[name] ?? name).join('_')

export interface PrepareProviderForExecParts {
  readonly init: ParsedInitCommand
  readonly env: NodeJS.ProcessEnv
  readonly session: ExecSession
  readonly connection: MirrorConnection
  readonly store: UnpackedProviderStore
  readonly canWriteLockFile: boolean
  /** See `detectClientVersion`. */
  readonly getClientVersion: () => Promise<string>
  readonly signal: AbortSignal
}

/** A provider that is unpacked, and that matches its locked hashes or else its signature. */
export interface ExecPreparedProvider extends ExecProviderPackageMetadata {
  readonly entry: LockFileEntry
  readonly manifest: UnpackedProviderManifest
  /** True if `.terraform` has it already, so that the client needs no offer. */
  readonly isInstalled: boolean
  /** True if this call fetched the archive. */
  readonly isNew: boolean
  /** The result of `verifyPackageSignatureForExec`. Undefined if the lock file verified the provider. */
  readonly verifier?: string | undefined
  /** What the client would have added to the lock entry. */
  readonly missingHashes: readonly string[]
}

/**
 * Gets one provider into the store. Undefined if the client will accept what is in `.terraform`.
 * @throws Error with the reason if the provider must be left to the client
 */
export async function prepareProviderForExec(
  entry: LockFileEntry,
  installed: InstalledProvider | undefined,
  parts: PrepareProviderForExecParts,
): Promise<ExecPreparedProvider | undefined> {
  const { init, env, session, connection, store, canWriteLockFile, signal } = parts
  const isLocked = (text: string): boolean => entry.hashes.includes(text)
  const request = { client: init.client, env, platform: CURRENT_PLATFORM, signal }
  const metadata = await fetchPackageMetadataFromMirror(connection, entry, request)
  const { digest } = metadata
  const stored = await store.find(digest)
  const hasHashes = entry.hashes.length > 0
  let verifier: string | undefined
  if (!hasHashes) {
    await parts.getClientVersion()
    const key = `signature of ${hash('sha256', `${entry.source} ${metadata.checksums}`)}`
    verifier = await session.once(key, () => verifyPackageSignatureForExec(connection, metadata, signal), signal)
  }
  // The client rewrites an entry only when it installs the provider.
  const mayKeep = installed !== undefined && hasHashes && !(canWriteLockFile && isLocked(LOCK_FILE_PLACEHOLDER_HASH))
  const isKept = mayKeep && (stored === undefined || (await isInstalledProviderUsable(installed, stored)))
  if (isKept && stored !== undefined && isLocked(stored.h1)) {
    return { ...metadata, entry, manifest: stored, isInstalled: true, isNew: false, missingHashes: [] }
  }
  if (isKept || !canWriteLockFile) {
    const hashes = stored ? [stored.h1] : await fetchKnownH1Hashes(connection, entry, request)
    const isMissing = hashes.length > 0 && !hashes.some(isLocked)
    if (isKept && !isMissing && (await canExecuteInstalledProvider(installed))) return undefined
    if (!canWriteLockFile && isMissing)
      throw new Error(`the lock file is read-only and has no h1: hash for ${CURRENT_PLATFORM}`)
  }

  const assertLocked = (manifest: UnpackedProviderManifest): UnpackedProviderManifest => {
    const isMatch = isLocked(`zh:${digest}`) || (isLocked(manifest.h1) && !manifest.hasDirectoryEntries)
    if (isMatch || !hasHashes) return manifest
    throw new Error('it matches no hash in the lock file')
  }
  let isNew = false
  const resultKey = `h1 of ${digest}`
  const manifest = await store.getOrUnpack(digest, {
    // A new hash will go into the lock file, so the local cache is not trusted for it. Neither is the built-in mirror,
    // which is part of that cache.
    isTrusted: async (h1) =>
      isLocked(h1) ||
      h1 === (await session.loadResult(resultKey)) ||
      (!session.settings.isBuiltIn && h1 === (await fetchVerifiedH1Hash(connection, entry, request))),
    unpack: async (work) => {
      isNew = true
      const unpacked = assertLocked(await download(metadata, work, parts))
      await session.storeResult(resultKey, unpacked.h1)
      return unpacked
    },
    signal,
  })
  assertLocked(manifest)
  const missingHashes = await findMissingHashes(entry, [manifest.h1, ...metadata.signedHashes], metadata, parts)
  return { ...metadata, entry, manifest, isInstalled: false, isNew, verifier, missingHashes }
}

async function download(
  { archive, digest }: ExecProviderPackageMetadata,
  work: string,
  { connection, signal }: PrepareProviderForExecParts,
): Promise<UnpackedProviderManifest> {
  const { unpackProvider } = await import('./unpack-provider.ts')
  const response = await connection.request(archive, { signal })
  if (response.statusCode !== 200) throw await connection.readRejection(response)
  return await unpackProvider(response, { work, digest, maxBytes: findClientCacheSizeLimit(), signal }).finally(() =>
    response.destroy(),
  )
}

async function findMissingHashes(
  entry: LockFileEntry,
  [h1 = '', ...signed]: readonly string[],
  { declaredHashes }: ExecProviderPackageMetadata,
  { init, canWriteLockFile, getClientVersion }: PrepareProviderForExecParts,
): Promise<string[]> {
  const isMissing = (text: string): boolean => !entry.hashes.includes(text)
  if (![h1, ...signed, ...declaredHashes].some(isMissing) || (init.isLockReadOnly && !isMissing(h1))) return []
  const [major = 0, minor = 0] = (await getClientVersion()).split('.').map(Number)
  const missing = [...new Set([h1, ...signed, ...(major > 1 || minor >= 12 ? declaredHashes : [])])].filter(isMissing)
  if (missing.length === 0 || canWriteLockFile) return missing
  throw new Error('the lock file lacks hashes, and is read-only')
}

/**
 * Runs the client's `version` command in the directory of the `init`, where a version manager makes the same choice.
 * @throws Error unless the client is built for this platform
 */
export async function detectClientVersion(
  { argv: [program = ''] }: ParsedInitCommand,
  env: NodeJS.ProcessEnv,
): Promise<string> {
  const options = { env: { ...env, CHECKPOINT_DISABLE: '1', TF_CLI_ARGS: '' }, timeout: VERSION_LIMIT_MS }
  const { stdout } = await promisify(execFile)(program, ['version', '-json'], options).catch(() => ({ stdout: '' }))
  const { terraform_version: version, platform } = parseJsonObject(stdout.slice(stdout.indexOf('{'))) ?? {}
  if (typeof version === 'string' && platform === CURRENT_PLATFORM) return version
  if (typeof platform === 'string') throw new Error(`the client is built for ${platform}`)
  throw new Error(`"${program} version -json" did not tell the client's platform`)
}
