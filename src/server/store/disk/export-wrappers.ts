import { isMirrorError } from '../../../base/errors.ts'
import { ByteReader } from '../../../base/files/byte-reader.ts'
import { decompress, startsWithGzipOrZstd } from '../../../base/files/decompress.ts'
import { isDecompressionBomb, MAX_COMPRESSION_RATIO } from '../../../base/files/expansion-limit.ts'
import { startsWithTarHeader, TAR_BLOCK_BYTES } from '../../../base/files/tar.ts'
import { invalidExportError, unsupportedImportFileError } from '../export-entry.ts'

const undo = (what: string, command: string): string => `${what}. Run "${command}", and import the result`
/** Where a disc image has its signature. */
const VOLUME_OFFSET = 32_769

/**
 * Formats that may wrap an export. A string is the start of the file, and a pattern matches the start in hexadecimal.
 */
const WRAPPERS: readonly (readonly [signatures: readonly (string | RegExp)[], explanation: string])[] = [
  [[/^504b(0304|0506|0708)/], undo('a zip archive', 'unzip FILE')],
  [[/^377abcaf271c/], undo('a 7z archive', '7z x FILE')],
  [['Rar!'], undo('a RAR archive', 'unrar x FILE')],
  [[/^fd377a585a00/], undo('compressed with xz', 'xz -d FILE')],
  [[/^5d0000/], undo('compressed with lzma', 'xz -d FILE')],
  [['BZh'], undo('compressed with bzip2', 'bzip2 -d FILE')],
  [[/^04224d18/, /^02214c18/], undo('compressed with lz4', 'lz4 -d FILE mirror.tar')],
  [['LZIP'], undo('compressed with lzip', 'lzip -d FILE')],
  [['age-encryption.org/', '-----BEGIN AGE'], undo('encrypted with age', 'age -d -i KEY -o mirror.tar FILE')],
  [
    // The first packet has a session key, a one-pass signature or compressed data.
    ['-----BEGIN PGP MESSAGE', /^(84|85..|8c|90|c1|c1[cd].|c3|c4)..0[3-6]/, /^a30[1-3]/],
    undo('encrypted or signed with OpenPGP', 'gpg -o mirror.tar -d FILE'),
  ],
  [['Salted__', 'U2FsdGVkX1'], 'encrypted with OpenSSL. Decrypt it with "openssl enc -d", and import the result'],
  // `records/`, and the signatures of gzip and zstd.
  [['cmVjb3Jkcy', 'H4sI', 'KLUv/'], undo('encoded as base64', 'base64 -di FILE > mirror.tar')],
  [['version https://git-lfs'], undo('a Git LFS pointer', 'git lfs pull')],
  [
    ['<!DOCTYPE', '<!doctype', '<html', '<?xml'],
    'a web page, such as a sign-in or error page. Download the export again',
  ],
  [
    [/^(fffe|feff|efbbbf)/],
    'UTF-16 or UTF-8 text. PowerShell converts an export to text with ">" and "|", which loses data. Pass the file by name: "terramirror export FILE", then "terramirror import FILE"',
  ],
]

/**
 * The tar in a file that may be compressed with gzip or zstd.
 * @throws MirrorError `REQUEST_INVALID`, which names any other wrapper; what `file` throws
 */
export async function* decompressExport(file: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  using outer = new ByteReader(file)
  using inner = (await startsWithGzipOrZstd(outer)) ? new ByteReader(expand(outer)) : undefined
  const reader = inner ?? outer
  const head = await reader.peek(TAR_BLOCK_BYTES)
  if (startsWithTarHeader(head)) return yield* reader.read()
  const subject = inner === undefined ? 'it' : 'after decompression, it'
  const wrapper = await findWrapper(reader)
  if (wrapper !== undefined) throw unsupportedImportFileError(`${subject} is ${wrapper}`)
  const other = 'not a tar file. If the export was split, encrypted or packed for the transfer, undo that first'
  throw invalidExportError(`${subject} is ${head.length === 0 ? 'empty' : other}`)
}

async function findWrapper(reader: ByteReader): Promise<string | undefined> {
  if (await startsWithGzipOrZstd(reader))
    return 'still compressed with gzip or zstd. Decompress it, and import the result'
  const head = await reader.peek(TAR_BLOCK_BYTES)
  const matches = (signature: string | RegExp): boolean =>
    typeof signature === 'string' ? head.indexOf(signature) === 0 : signature.test(head.toString('hex'))
  const found = WRAPPERS.find(([signatures]) => signatures.some(matches))
  if (found !== undefined) return found[1]
  const volume = (await reader.peek(VOLUME_OFFSET + 5)).toString('latin1', VOLUME_OFFSET)
  return ['CD001', 'BEA01'].includes(volume) ? 'an ISO image. Mount it, and import the export inside' : undefined
}

async function* expand(reader: ByteReader): AsyncGenerator<Uint8Array> {
  let size = 0
  try {
    for await (const chunk of decompress(reader)) {
      size += chunk.length
      if (isDecompressionBomb(size, reader.received)) {
        const advice = 'If you trust the file, decompress it, and import the result'
        throw unsupportedImportFileError(
          `it expands to more than ${MAX_COMPRESSION_RATIO} times its size, which is the limit. ${advice}`,
        )
      }
      yield chunk
    }
  } catch (error) {
    if (isMirrorError(error)) throw error
    if (Object(error).code === 'ZSTD_error_frameParameter_windowTooLarge') {
      throw unsupportedImportFileError(
        undo('its zstd window needs more than 128 MiB of memory', 'zstd -d --long=31 FILE'),
      )
    }
    throw invalidExportError('its compressed data is damaged or incomplete', error)
  }
}
