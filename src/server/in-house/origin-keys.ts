import type { PrivateKey } from 'openpgp'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { OriginConfig } from '../../config/schema.ts'
import { formatSettingPath } from '../../config/schema-path.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import type { PublicSigningKey } from '../../terraform/protocol/unverified-release.ts'
import { readPublisherKeys } from '../../terraform/verify/key-files.ts'
import type { InHouseSigningKeyStatus } from '../upstream/health/origin-health-tracker.ts'
import { getSigningKeyExpiry, readInHouseSigningKeyFile } from './signing.ts'

const WARN_AHEAD_MS = 30 * 86_400_000

/** What the file in an in-house origin's `keys` or `signingKeyFile` contained when it was read. */
export interface InHouseSigningKeys {
  /** The publishers' keys; undefined if the mirror signs. Empty if their file is unusable. */
  readonly publishers: readonly PublicSigningKey[] | undefined
  /** Undefined without a usable `signingKeyFile`. */
  readonly signingKey: PrivateKey | undefined
  /** Undefined if the origin has no key file. */
  describe(): InHouseSigningKeyStatus | undefined
  /** @throws MirrorError `ORIGIN_KEY_UNUSABLE` unless the keys can sign or verify a provider published at this time */
  assertUsable(publishedAt: number): void
}

/**
 * Reads an origin's key file. An expired or revoked key affects only this origin's providers, as does any other problem
 * with a file that has worked before (`hasWorked`). In a file that has never worked, such a problem is a configuration
 * error.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readInHouseSigningKeys(
  host: Hostname,
  { keys, signingKeyFile }: Pick<OriginConfig, 'keys' | 'signingKeyFile'>,
  hasWorked: (file: string) => Promise<boolean>,
): Promise<InHouseSigningKeys> {
  const file = keys ?? signingKeyFile
  if (file === undefined) {
    return { publishers: undefined, signingKey: undefined, describe: () => undefined, assertUsable: () => undefined }
  }
  const setting = formatSettingPath(['origins', host, keys === undefined ? 'signingKeyFile' : 'keys'])
  const { publishers, signingKey, until, fault } = await readContent(file, setting, keys !== undefined).catch(
    async (error: unknown): Promise<Content> => {
      if (!isMirrorError(error) || !(await hasWorked(file))) throw error
      return { ...(keys !== undefined && { publishers: [] }), until: 0, fault: error.message }
    },
  )
  const expiresAt = until > 0 && Number.isFinite(until) ? new Date(until).toISOString() : null
  const describeProblem = (): string => {
    if (expiresAt === null) return fault === undefined ? 'is revoked' : 'cannot be read'
    return `${Date.now() < until ? 'expires' : 'expired'} on ${expiresAt.slice(0, 10)} at ${expiresAt.slice(11, 16)} UTC`
  }
  return {
    publishers,
    signingKey,
    describe() {
      const warning =
        Date.now() < until - WARN_AHEAD_MS ? null : (fault ?? `the key in ${setting} ${describeProblem()}`)
      return { isUsable: Date.now() < until, expiresAt, warning }
    },
    assertUsable(publishedAt) {
      if (Math.min(publishedAt, Date.now()) < until) return
      // Clients read this message, so it names no file.
      const message = `the key in ${setting} ${describeProblem()}; the mirror's operator must renew or replace it, and reload the mirror`
      throw new MirrorError('ORIGIN_KEY_UNUSABLE', message, { host })
    },
  }
}

interface Content {
  readonly publishers?: readonly PublicSigningKey[]
  readonly signingKey?: PrivateKey
  /** The result of `getSigningKeyExpiry`. */
  readonly until: number
  readonly fault?: string
}

async function readContent(file: string, setting: string, hasPublisherKeys: boolean): Promise<Content> {
  if (hasPublisherKeys) return { publishers: await readPublisherKeys(file, setting), until: Number.POSITIVE_INFINITY }
  const signingKey = await readInHouseSigningKeyFile(file, setting)
  return { signingKey, until: await getSigningKeyExpiry(signingKey) }
}
