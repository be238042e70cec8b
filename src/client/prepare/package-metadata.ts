import { z } from 'zod'
import { parseJsonObject } from '../../base/json.ts'
import { TERRAFORM_CLIS, type TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { LockFileHashes } from '../../terraform/protocol/lock-file-hashes.ts'
import { verifyOpenPgpSignature } from '../../terraform/verify/signature.ts'
import { parseOpenPgpSigningKeys } from '../../terraform/verify/signing-keys.ts'
import { type MirrorConnection, resolveMirrorResponseLink } from '../mirror-connection.ts'
import type { LockFileEntry } from './lock-entries.ts'

const downloadMetadataSchema = z.object({
  protocols: z.array(z.string()).nullish(),
  shasum: z
    .string()
    .regex(/^[\da-f]{64}$/i)
    .toLowerCase(),
  filename: z.string().optional(),
  download_url: z.string(),
  shasums_url: z.string().optional(),
  shasums_signature_url: z.string().nullish(),
  signing_keys: z
    .object({ gpg_public_keys: z.array(z.object({ ascii_armor: z.string().default('') })).nullish() })
    .nullish(),
  packages: z.record(z.string(), z.object({ hashes: z.array(z.string()) })).nullish(),
})
const versionMetadataSchema = z.object({ archives: z.record(z.string(), z.object({ hashes: z.array(z.string()) })) })

/** The mirror's metadata for one provider version and platform. */
export interface ExecProviderPackageMetadata {
  /** SHA-256 of the archive. */
  readonly digest: string
  /** Path of the archive at the mirror. */
  readonly archive: string
  /** The hashes that a client adds to the lock file when it installs from the registry, besides its own `h1:`. */
  readonly signedHashes: readonly string[]
  /** The unsigned hashes that OpenTofu adds too, from version 1.12 on. */
  readonly declaredHashes: readonly string[]
  /** SHA256SUMS, and the path of its signature at the mirror. */
  readonly checksums: Buffer
  readonly signature: string
  /** In ASCII armor. Empty only if the client accepts an unsigned provider. */
  readonly keys: readonly string[]
}

/**
 * Requests what the client would request before the archive, so the mirror's policy applies.
 * @throws Error if the mirror rejects it, or if the client might
 */
export async function fetchPackageMetadataFromMirror(
  connection: MirrorConnection,
  { address, version }: LockFileEntry,
  {
    client,
    env,
    platform,
    signal,
  }: { client: TerraformOrTofu; env: NodeJS.ProcessEnv; platform: string; signal: AbortSignal },
): Promise<ExecProviderPackageMetadata> {
  const path = `v1/providers/${formatProviderPath({ address })}/${version}/download/${platform.replace('_', '/')}`
  const { data } = downloadMetadataSchema.safeParse(parseJsonObject(await connection.fetch(path, signal)))
  if (data?.shasums_url === undefined) throw new Error('the registry publishes no checksums for it')
  const { protocols, signing_keys: keys } = data
  if (protocols?.length && !protocols.some((each) => /^[56]\b/.test(each)))
    throw new Error('its plugin protocol is not 5 or 6')
  const isOwnRegistry = client === 'tofu' && address.hostname === TERRAFORM_CLIS.tofu.registry
  const acceptsUnsigned = isOwnRegistry && env.OPENTOFU_ENFORCE_GPG_VALIDATION !== 'true'
  const isSigned = !!keys?.gpg_public_keys?.length
  if (!isSigned && !acceptsUnsigned) throw new Error('it is not signed')
  if (isSigned && client === 'tofu' && env.OPENTOFU_ENFORCE_GPG_EXPIRATION === 'true')
    throw new Error('OPENTOFU_ENFORCE_GPG_EXPIRATION makes the client check its key')
  const checksums = await connection.fetch(resolveMirrorResponseLink(path, data.shasums_url), signal)
  const lines = checksums.toString().trimEnd().split('\n')
  // Clients treat any other line in ways of their own.
  if (!lines.every((line) => /^[\da-f]{64} {2}[^\s*]\S*$/.test(line)))
    throw new Error('its SHA256SUMS has an unusual form')
  if (!lines.includes(`${data.shasum}  ${data.filename}`)) throw new Error('its checksum is not in its SHA256SUMS')
  return {
    digest: data.shasum,
    archive: resolveMirrorResponseLink(path, data.download_url),
    signedHashes: lines.map((line) => `zh:${line.slice(0, 64)}`),
    declaredHashes: acceptsUnsigned ? Object.values(data.packages ?? {}).flatMap(({ hashes }) => hashes) : [],
    checksums,
    signature: resolveMirrorResponseLink(path, data.shasums_signature_url ?? ''),
    keys: (keys?.gpg_public_keys ?? []).map((key) => key.ascii_armor),
  }
}

/**
 * Checks the signature in place of the client, which checks none for a filesystem mirror.
 * @returns what verified the package, for the summary
 * @throws Error with the reason
 */
export async function verifyPackageSignatureForExec(
  connection: MirrorConnection,
  { checksums, signature, keys }: ExecProviderPackageMetadata,
  signal: AbortSignal,
): Promise<string> {
  if (keys.length === 0) return 'checksum only (not signed)'
  const signers = keys.map((asciiArmor) => ({ asciiArmor, document: {} }))
  // The mirror ignores such a key, but clients reject it.
  if ((await parseOpenPgpSigningKeys(signers)).unreadable.length > 0)
    throw new Error('one of its signing keys is unreadable')
  const rules = { now: new Date(), expiredKeys: 'accept', areKeysFromRegistry: true } as const
  const signer = await verifyOpenPgpSignature(checksums, await connection.fetch(signature, signal), signers, rules)
  return `key ${signer.keyId}${signer.keyExpired ? ', which has expired' : ''}`
}

/** The `h1:` hashes of a package. Empty unless the mirror has the archive or the registry states them. */
export async function fetchKnownH1Hashes(
  connection: MirrorConnection,
  entry: LockFileEntry,
  { platform, signal }: { platform: string; signal: AbortSignal },
): Promise<string[]> {
  const body = await connection.fetch(`providers/${formatProviderPath(entry)}/${entry.version}.json`, signal)
  const hashes = versionMetadataSchema.safeParse(parseJsonObject(body)).data?.archives[platform]?.hashes ?? []
  return hashes.filter((hash) => hash.startsWith('h1:'))
}

/** The `h1:` hash that the mirror computed from the verified archive, or undefined if it reports none. */
export async function fetchVerifiedH1Hash(
  connection: MirrorConnection,
  entry: LockFileEntry,
  { platform, signal }: { platform: string; signal: AbortSignal },
): Promise<string | undefined> {
  const path = `v1/providers/${formatProviderPath(entry)}/${entry.version}/hashes/${platform}`
  return LockFileHashes.safeParse(parseJsonObject(await connection.fetch(path, signal).catch(() => ''))).data?.h1
}

function formatProviderPath({ address: { hostname, namespace, type } }: Pick<LockFileEntry, 'address'>): string {
  return `${hostname}/${encodeURIComponent(namespace)}/${encodeURIComponent(type)}`
}
