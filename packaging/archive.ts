import { execFile, spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createReadStream, createWriteStream } from 'node:fs'
import { Transform, type TransformCallback } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { createGzip } from 'node:zlib'
import { PROJECT_ROOT } from './bundle.ts'

const GZIP_HEADER_BYTES = 10

export interface TarballOptions {
  readonly parent: string
  /** The subdirectory of `parent` to pack, which becomes the archive's top-level directory. */
  readonly name: string
  /** The modification time of every entry, in seconds. */
  readonly time: number
  /** The gzip compression level, from 1 to 9. */
  readonly level?: number
}

/**
 * Packs the directory `name` in `parent` into the gzipped tar `file`. The same files always produce the same bytes:
 * entries are sorted and owned by root, have normalized modes and times, and are compressed by the zlib of this
 * Node.js. Requires GNU tar.
 * @throws Error with tar's error output
 */
export async function writeReproducibleTarball(
  file: string,
  { parent, name, time, level = 6 }: TarballOptions,
): Promise<void> {
  const tar = spawn('tar', [
    ...['--create', '--sort=name', '--format=ustar', '--owner=0', '--group=0', '--numeric-owner'],
    ...['--mode=u=rwX,go=rX', `--mtime=@${time}`, '--directory', parent, name],
  ])
  const ended = once(tar, 'close')
  let stderr = ''
  tar.stderr.on('data', (text) => {
    stderr += text
  })
  await pipeline(tar.stdout, createGzip({ level }), new GzipHeaderNormalizer(), createWriteStream(file))
  const [code] = await ended
  if (code !== 0) throw new Error(`tar ended with ${code}: ${stderr}`)
}

/** Clears the timestamp and the operating system in a gzip header (RFC 1952, 2.3.1). */
class GzipHeaderNormalizer extends Transform {
  #position = 0

  override _transform(chunk: Buffer, _encoding: BufferEncoding, done: TransformCallback): void {
    for (let at = 4; at < GZIP_HEADER_BYTES; at++) {
      const inChunk = at - this.#position
      // 255 means "unknown operating system".
      if (inChunk >= 0 && inChunk < chunk.length) chunk[inChunk] = at === 9 ? 255 : 0
    }
    this.#position += chunk.length
    done(null, chunk)
  }
}

/** The timestamp for all files of a package, in seconds: `SOURCE_DATE_EPOCH`, or else the time of the last commit. */
export async function findBuildTime(env: Readonly<Record<string, string | undefined>>): Promise<number> {
  const given = env.SOURCE_DATE_EPOCH
  if (given !== undefined && !/^\d{1,11}$/.test(given)) throw new Error('SOURCE_DATE_EPOCH is not a number of seconds')
  if (given !== undefined) return Number(given)
  try {
    const { stdout } = await promisify(execFile)('git', ['log', '-1', '--format=%ct'], { cwd: PROJECT_ROOT })
    return Number(stdout)
  } catch (error) {
    throw new Error('there is no commit to take the time from: set SOURCE_DATE_EPOCH', { cause: error })
  }
}

/** SHA-256 of a file, in hexadecimal. */
export async function computeFileSha256(file: string): Promise<string> {
  const hash = createHash('sha256')
  await pipeline(createReadStream(file), hash)
  return hash.digest('hex')
}
