import { createCipheriv, createHash } from 'node:crypto'
import { createOriginSigningKey, type OriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { createZipArchive } from '../../fixtures/origin/provider-archive.ts'
import type { PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { readReplyBody } from '../../fixtures/origin/reply.ts'
import type { ExpectedVerificationResult, OriginArchiveModel, ReleaseArchiveSet } from './origin-model.ts'

/** How an edition is signed, rightly or wrongly. */
export type ReleaseSigningMode =
  'good' | 'other key' | 'unsigned' | 'wrong key' | 'revoked key' | 'two digests' | 'one bad shasum'

export type ArchiveSizeClass = 'small' | 'large' | 'no zip'

/** Further keys, besides that of the origin. */
export type ExtraSigningKeys = Readonly<Record<'other' | 'stranger' | 'revoked', OriginSigningKey>>

/** Providers of this host may be unsigned; the mirror is configured so. */
export const UNSIGNED_ALLOWED_HOST = 'cdn.example.test'

export async function createExtraSigningKeys(): Promise<ExtraSigningKeys> {
  const [other, stranger, revoked] = await Promise.all([
    createOriginSigningKey(),
    createOriginSigningKey(),
    createOriginSigningKey({ revoked: true }),
  ])
  return { other, stranger, revoked }
}

/** Archives for all these platforms, whose bytes follow from the seed and the name. */
export async function createReleaseContent(
  name: string,
  { seed, platforms, size }: { seed: number; platforms: readonly string[]; size: ArchiveSizeClass },
): Promise<ReleaseArchiveSet> {
  const archives = new Map<string, OriginArchiveModel>()
  for (const platform of platforms)
    archives.set(platform, await createArchive(`seed ${seed}: ${name} ${platform}`, size))
  return { name, archives }
}

/** The signing options of a publication. `bad` lists the platforms whose metadata contradicts SHA256SUMS. */
export function toSigningOptions(
  signers: ExtraSigningKeys,
  signing: ReleaseSigningMode,
  bad: readonly string[],
): Partial<PublishProviderOptions> {
  switch (signing) {
    case 'good':
      return {}
    case 'other key':
      return { key: signers.other }
    case 'unsigned':
      return { key: null }
    case 'wrong key':
      return { listedKeys: [signers.stranger] }
    case 'revoked key':
      return { key: signers.revoked }
    case 'two digests':
      return { sums: (text) => `${text}${text.replace(/^./gm, (digit) => (digit === '0' ? '1' : '0'))}` }
    case 'one bad shasum':
      return {
        document: (document, platform) => (bad.includes(platform) ? { ...document, shasum: 'a'.repeat(64) } : document),
      }
  }
}

/** True if the signature is one that must be accepted. */
export function hasValidSignature(signing: ReleaseSigningMode): boolean {
  return signing === 'good' || signing === 'other key' || signing === 'one bad shasum'
}

export function getExpectedVerification(signing: ReleaseSigningMode, host: string): ExpectedVerificationResult {
  if (hasValidSignature(signing)) return 'accepted'
  return signing === 'unsigned' && host === UNSIGNED_ALLOWED_HOST ? 'unsigned' : 'refused'
}

async function createArchive(identity: string, size: ArchiveSizeClass): Promise<OriginArchiveModel> {
  const program = Buffer.from(`#!/bin/sh\n# ${identity}\nexit 1\n`)
  if (size === 'no zip') return { bytes: program, digest: sha256(program), h1: undefined }
  const {
    body,
    sha256: digest,
    h1,
  } = await createZipArchive(size === 'small' ? { program } : { program, data: noise(identity) })
  return { bytes: await readReplyBody(body), digest, h1 }
}

/** 100 kB to 1.1 MB that do not compress. */
function noise(identity: string): Buffer {
  const key = createHash('sha256').update(identity).digest()
  const length = 100_000 + 4_000 * key.readUInt8(0)
  return createCipheriv('aes-256-ctr', key, Buffer.alloc(16)).update(Buffer.alloc(length))
}

function sha256(bytes: Buffer): string {
  return createHash('sha256').update(bytes).digest('hex')
}
