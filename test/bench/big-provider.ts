import { createHash } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { ZipFile } from 'yazl'
import type { BenchEnvironment } from './bench-environment.ts'
import { getOriginArchivePath } from './cached-archives.ts'

/** A provider of the size of hashicorp/aws: 700 MB, which compresses to about 150 MB. */
export const BIG_PROVIDER = {
  provider: 'bench/big',
  version: '1.0.0',
  program: 'terraform-provider-big_v1.0.0',
  blocks: 100,
}
/** The same with 400 MB. */
export const MEDIUM_PROVIDER = { ...BIG_PROVIDER, provider: 'medium/big', blocks: 57 }
/** The same with 210 MB. */
export const SMALL_PROVIDER = { ...BIG_PROVIDER, provider: 'acme/big', blocks: 30 }

export const PROVIDER_BINARY_BLOCK_BYTES = 7_000_000
const WORDS = 256
/** Every this many words, one word's length of random bytes follows, so that the data compresses like a real binary. */
const RANDOM_EVERY = 24

const published = new Map<string, Promise<string>>()

/** Publishes a provider once, and returns the path of its archive. */
export function publishBigProvider(testbed: BenchEnvironment, big = BIG_PROVIDER): Promise<string> {
  const archive = published.get(big.provider) ?? makeBig(testbed, big)
  published.set(big.provider, archive)
  return archive
}

async function makeBig(
  testbed: BenchEnvironment,
  { provider, version, program, blocks }: typeof BIG_PROVIDER,
): Promise<string> {
  const path = join(testbed.directory, `big-${blocks}.zip`)
  const zip = new ZipFile()
  const options = { mode: 0o100755, compressionLevel: 1, size: blocks * PROVIDER_BINARY_BLOCK_BYTES }
  zip.addReadStream(Readable.from(programBytes(blocks)), program, options)
  zip.end()
  await pipeline(zip.outputStream, createWriteStream(path))
  await testbed.publishOnce({ provider, version, platforms: ['linux_amd64'], archive: () => ({ path }) })
  return getOriginArchivePath(testbed, provider)
}

/** Repeats one block, which is too long for the compressor to notice the repetition. */
function* programBytes(blocks: number): Generator<Buffer> {
  const block = programBlock()
  for (let count = 0; count < blocks; count++) yield block
}

/** Words of 6 to 21 bytes in any order, with noise in between. The same each time. */
function programBlock(): Buffer {
  const noise = expand('noise', PROVIDER_BINARY_BLOCK_BYTES)
  const words = Array.from({ length: WORDS }, (_, each) => expand(`word ${each}`, 6 + (each % 16)))
  const block = Buffer.alloc(PROVIDER_BINARY_BLOCK_BYTES)
  for (let position = 0, count = 0; position < PROVIDER_BINARY_BLOCK_BYTES; count++) {
    const word = words[noise.readUInt16LE((2 * count) % (PROVIDER_BINARY_BLOCK_BYTES - 2)) % WORDS] ?? noise
    position += word.copy(block, position)
    if (count % RANDOM_EVERY === 0) position += noise.copy(block, position, position, position + word.length)
  }
  return block
}

function expand(seed: string, bytes: number): Buffer {
  return createHash('shake256', { outputLength: bytes }).update(seed).digest()
}
