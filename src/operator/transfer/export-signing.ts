import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { Readable } from 'node:stream'
import type { PrivateKey, SecretKeyPacket, Subkey } from 'openpgp'
import type { ExportSigner } from '../../admin-api/transfer.ts'
import { getErrorMessage } from '../../base/errors.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import { readTextFileOrStdin } from '../../command-line/text-files.ts'
import { readOpenPgpKeyFile } from '../../terraform/verify/key-files.ts'
import { loadOpenPgp } from '../../terraform/verify/openpgp-config.ts'
import { findDetachedExportSignatureFiles } from '../../terraform/verify/signature-files.ts'
import { createOpenPgpStreamSigner } from '../../terraform/verify/stream-signature.ts'
import { type ExportOutputWriter, openOutputFileOrStdout } from './output.ts'

export interface ExportSigningOptions {
  readonly signKey?: string
  readonly passphraseFile?: string
  readonly signature?: string
}

/** Signs one export. */
export interface ExportSigningSession {
  /** Where the signature goes. */
  readonly file: string
  readonly signer: Pick<ExportSigner, 'fingerprint' | 'userId'>
  /** Signs what `write` writes, and then writes the signature. */
  wrapWriter(write: ExportOutputWriter): ExportOutputWriter
}

/**
 * Unlocks the key, so that a mistake shows before the export starts. `tar` is `-` for standard output. Undefined
 * without a key.
 * @throws CommandError, MirrorError `CONFIGURATION`
 */
export async function prepareExportSigning(
  tar: string,
  { signKey, passphraseFile, signature }: ExportSigningOptions,
): Promise<ExportSigningSession | undefined> {
  if (signKey === undefined) {
    if ((signature ?? passphraseFile) !== undefined)
      throw cliUsageError('--signature and --passphrase-file need --sign-key')
    return undefined
  }
  const isFile = tar !== '-' && ((await stat(tar).catch(() => undefined))?.isFile() ?? true)
  if (!isFile && signature === undefined)
    throw cliUsageError('the tar is not written to a file, so name one for the signature with --signature')
  const file = signature ?? `${tar}.asc`
  if (file === '-' || [tar, signKey].some((other) => resolve(other) === resolve(file)))
    throw cliUsageError(`the signature cannot be written to ${file}; name a file of its own with --signature`)
  const writeSignature = await openOutputFileOrStdout(file)
  const { key, part } = await findSigningKey(signKey)
  await unlock(part.keyPacket as SecretKeyPacket, signKey, passphraseFile)
  const signer = await createOpenPgpStreamSigner(key, part.getKeyID())
  const signed = async function* (bytes: AsyncIterable<Uint8Array>) {
    for await (const chunk of bytes) {
      await signer.update(chunk)
      yield chunk
    }
  }
  return {
    file,
    signer: { fingerprint: key.getFingerprint().toUpperCase(), userId: key.getUserIDs()[0] ?? '' },
    wrapWriter: (write) => async (bytes) => {
      await write(signed(bytes))
      await writeSignature(Readable.from([Buffer.from(await signer.finish())]))
    },
  }
}

/** Warns about signature files next to a new export, other than `current`. They are the user's files, so they stay. */
export async function warnOfLeftoverExportSignatures(tar: string, current: string | undefined): Promise<void> {
  for (const file of await findDetachedExportSignatureFiles(tar)) {
    if (current === undefined || resolve(file) !== resolve(current))
      printNotice(`warning: ${file} is left from an earlier export; replace or delete it`)
  }
}

/** The one key of the file that can sign now. As in gpg, its newest subkey is preferred. */
async function findSigningKey(file: string): Promise<{ key: PrivateKey; part: PrivateKey | Subkey }> {
  let reason = 'it has no secret part, as with a key on a smart card'
  const usable = new Map<string, { key: PrivateKey; part: PrivateKey | Subkey }>()
  for (const key of await readPrivateKeys(file)) {
    for (const each of key.getKeys().sort((a, b) => Number(a.getCreationTime()) - Number(b.getCreationTime()))) {
      try {
        const part = await key.getSigningKey(each.getKeyID())
        if (!(part.keyPacket as SecretKeyPacket).isMissingSecretKeyMaterial())
          usable.set(key.getFingerprint().toUpperCase(), { key, part })
      } catch (error) {
        reason = getErrorMessage(error)
      }
    }
  }
  // After a rotation, gpg exports the old and the new key for one address.
  if (usable.size > 1)
    throw new CommandError(
      `${file} has several keys that can sign; export only one, by its fingerprint: ${[...usable.keys()].join(' or ')}`,
    )
  const [found] = usable.values()
  if (found !== undefined) return found
  const advice = `Check the key and this machine's clock, or sign the tar with "gpg --detach-sign"`
  throw new CommandError(`no key in ${file} can sign: ${reason}. ${advice}`)
}

async function readPrivateKeys(file: string): Promise<PrivateKey[]> {
  const { openpgp } = await loadOpenPgp()
  const text = await readOpenPgpKeyFile(file, '--sign-key')
  const blocks = text.match(/-----BEGIN PGP PRIVATE KEY BLOCK-----.*?-----END PGP PRIVATE KEY BLOCK-----/gs)
  const reading = blocks?.map((armoredKeys) => openpgp.readPrivateKeys({ armoredKeys })) ?? [
    openpgp.readPrivateKeys({ binaryKeys: Buffer.from(text, 'latin1') }),
  ]
  const keys = await Promise.all(reading).catch((cause: unknown) => {
    const advice = 'create the file with gpg --armor --export-secret-keys'
    throw new CommandError(`${file} has no readable private OpenPGP key; ${advice}`, { cause })
  })
  return keys.flat()
}

async function unlock(secret: SecretKeyPacket, file: string, passphraseFile: string | undefined): Promise<void> {
  if (secret.isDecrypted()) return
  if (passphraseFile === undefined)
    throw cliUsageError(`the key in ${file} has a passphrase; pass it with --passphrase-file`)
  // As in gpg, the first line is the passphrase.
  const [passphrase = ''] = (await readTextFileOrStdin(passphraseFile)).split(/\r?\n/)
  await secret.decrypt(passphrase).catch((cause: unknown) => {
    throw new CommandError(`cannot unlock the key in ${file}: ${getErrorMessage(cause)}`, { cause })
  })
}
