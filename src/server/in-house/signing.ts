import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { PrivateKey } from 'openpgp'
import { getErrorMessage, MirrorError } from '../../base/errors.ts'
import { AtomicWriteDirectory } from '../../base/files/atomic-write-directory.ts'
import type { MirrorSignedChecksums } from '../../terraform/protocol/unverified-release.ts'
import { readOpenPgpKeyFile, toRegistrySigningKey } from '../../terraform/verify/key-files.ts'
import { loadOpenPgp } from '../../terraform/verify/openpgp-config.ts'
import { getOpenPgpKeyExpirationTime } from '../../terraform/verify/signature.ts'

const KEY_FILE = 'signing-key.asc'
/** A new key is backdated, because clients whose clock is behind would reject it. */
const KEY_BACKDATE_MS = 86_400_000
/** How far the signature of a release is backdated, for the same reason. */
export const SIGNATURE_BACKDATE_MS = 3_600_000

/**
 * Reads the first private key that can sign, or else a key that has expired or was revoked. `key` names the setting.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readInHouseSigningKeyFile(file: string, key: string): Promise<PrivateKey> {
  return await readSigningKey(file, key, 'export a key without a passphrase with gpg --armor --export-secret-keys')
}

async function readSigningKey(file: string, key: string, advice: string): Promise<PrivateKey> {
  const armoredKey = await readOpenPgpKeyFile(file, key)
  const blocks = armoredKey.split(/(?=-----BEGIN PGP PRIVATE KEY)/)
  const { openpgp } = await loadOpenPgp()
  try {
    // After a rotation, gpg exports the old key before the new one.
    const reading = await Promise.allSettled(blocks.map((armoredKeys) => openpgp.readPrivateKeys({ armoredKeys })))
    const keys = reading.flatMap((each) => (each.status === 'fulfilled' ? each.value : []))
    const ends = await Promise.all(keys.map((each) => getSigningKeyExpiry(each).catch(() => 0)))
    const privateKey = keys[ends.findIndex((end) => end > Date.now())] ?? (await openpgp.readPrivateKey({ armoredKey }))
    if ((await getSigningKeyExpiry(privateKey)) > 0) await sign(Buffer.from('test'), privateKey, Date.now())
    return privateKey
  } catch (error) {
    const message = `${key}: ${file} cannot sign (${getErrorMessage(error)}); ${advice}`
    throw new MirrorError('CONFIGURATION', message, { key }, error)
  }
}

/**
 * When the last signing key or subkey expires, in milliseconds since 1970. Infinity for never, and 0 if it is revoked.
 * @throws Error if the key was never able to sign
 */
export async function getSigningKeyExpiry(key: PrivateKey): Promise<number> {
  const ends: number[] = []
  let failure: unknown
  for (const part of key.getKeys()) {
    try {
      // Without a date, expiry is not checked, and every revocation counts.
      const { keyPacket } = await key.getSigningKey(part.getKeyID(), null)
      // An offline primary key is exported without its secret.
      if (!('isDummy' in keyPacket && keyPacket.isDummy())) ends.push(await getOpenPgpKeyExpirationTime(key, part))
    } catch (error) {
      if (part.revocationSignatures.length > 0) ends.push(0)
      failure = error
    }
  }
  if (ends.length === 0) throw failure
  return Math.max(...ends)
}

/**
 * The mirror's own key, in `stateDir`.
 * @throws MirrorError `CONFIGURATION`, `STORAGE_*`
 */
export async function loadOrCreateInHouseSigningKey(stateDir: string): Promise<PrivateKey> {
  const directory = new AtomicWriteDirectory(stateDir, {
    mode: 0o700,
    content: 'the key that signs in-house providers is',
  })
  const armored = (await directory.read(KEY_FILE)) ?? (await generateInHouseSigningKey()).armor()
  await directory.write(KEY_FILE, armored, 0o600)
  return await readOwnSigningKey(directory.file(KEY_FILE))
}

/**
 * Reads the mirror's own key if it has one, and writes nothing.
 * @throws MirrorError `CONFIGURATION` if the key cannot sign
 */
export async function checkOwnSigningKey(stateDir: string): Promise<void> {
  const file = join(stateDir, KEY_FILE)
  if (existsSync(file)) await readOwnSigningKey(file)
}

function readOwnSigningKey(file: string): Promise<PrivateKey> {
  const advice = 'restore this file from a backup, or delete it so that the mirror creates a new key'
  return readSigningKey(file, 'stateDir', advice)
}

/** Creates an RSA key that never expires. Older versions of Terraform read no other type. */
export async function generateInHouseSigningKey(): Promise<PrivateKey> {
  const { openpgp } = await loadOpenPgp()
  const { privateKey } = await openpgp.generateKey({
    type: 'rsa',
    rsaBits: 3072,
    userIDs: { name: 'Terramirror' },
    subkeys: [],
    date: new Date(Date.now() - KEY_BACKDATE_MS),
    format: 'object',
  })
  return privateKey
}

/**
 * Creates a SHA256SUMS from digests by file name, and signs it with a date as close to `atMs` as the key allows. The
 * output is deterministic, so that restarts and other replicas do not change a release.
 */
export async function signChecksums(
  digests: ReadonlyMap<string, string>,
  key: PrivateKey,
  atMs = 0,
): Promise<MirrorSignedChecksums> {
  const lines = [...digests.keys()].sort().map((name) => `${digests.get(name)}  ${name}\n`)
  const sums = Buffer.from(lines.join(''))
  return { keys: [toRegistrySigningKey(key)], sums, signature: await sign(sums, key, atMs) }
}

async function sign(data: Uint8Array, key: PrivateKey, atMs: number): Promise<Uint8Array> {
  const { openpgp } = await loadOpenPgp()
  const signAt = async (ms: number): Promise<Uint8Array> =>
    await openpgp.sign({
      message: await openpgp.createMessage({ binary: data }),
      signingKeys: key,
      detached: true,
      format: 'binary',
      date: new Date(ms),
      config: { nonDeterministicSignaturesViaNotation: false },
    })
  const latest = Math.min(Date.now(), (await getSigningKeyExpiry(key)) - 1_000)
  const part = await key.getSigningKey(undefined, new Date(latest))
  const from = (ms: number): number => Math.min(latest, Math.max(atMs, ms))
  // A renewed key is valid only from its renewal on.
  const selfSignatures = [
    key.users.map((user) => user.selfCertifications),
    key.subkeys.map((each) => each.bindingSignatures),
  ]
  const renewedAt = Math.max(...selfSignatures.flat(2).map(({ created }) => Number(created)))
  return await signAt(from(part.getCreationTime().getTime()))
    .catch(() => signAt(from(renewedAt)))
    .catch(() => signAt(latest))
}
