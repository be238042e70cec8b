import { createHash } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import { pipeline } from 'node:stream/promises'
import { createInflateRaw } from 'node:zlib'
import { receiveOverTls } from './bare-download.ts'

/**
 * `bare-unpack.ts URL CA_FILE OUTPUT_FILE` does only what any cache of unpacked providers must do once. It receives a
 * zip of one file over TLS, and inflates and writes that file as it arrives. It hashes both, for `zh:` and `h1:`.
 */

const BLOCK_BYTES = 1024 * 1024
const LOCAL_HEADER_BYTES = 30
const [url = '', caFile = '', outputFile = ''] = process.argv.slice(2)
const inflate = createInflateRaw({ chunkSize: BLOCK_BYTES })
const [zipDigest, fileDigest] = [createHash('sha256'), createHash('sha256')]
let isFirstBlock = true

function onBlock(block: Buffer): void {
  zipDigest.update(block)
  const start = isFirstBlock ? LOCAL_HEADER_BYTES + block.readUInt16LE(26) + block.readUInt16LE(28) : 0
  isFirstBlock = false
  inflate.write(Buffer.from(block.subarray(start)))
}

async function* hashFile(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  for await (const chunk of chunks) {
    fileDigest.update(chunk)
    yield chunk
  }
}

void receiveOverTls(new URL(url), { caFile, blockBytes: BLOCK_BYTES, onBlock }).then(() => inflate.end())
void pipeline(inflate, hashFile, createWriteStream(outputFile, { highWaterMark: 4 * BLOCK_BYTES }))
