import { readFile } from 'node:fs/promises'
import { MirrorError } from '../../../base/errors.ts'
import { getErrnoCodeOrUnknown } from '../../../base/files/storage-error.ts'
import type { Log } from '../../../base/log.ts'

const KEY = 'parent.tokenFile'

/** A token that another program replaces from time to time, as Kubernetes does. */
export class RotatingTokenFile {
  readonly #path: string
  readonly #log: Log
  #token: string
  #isFailing = false

  private constructor(path: string, token: string, log: Log) {
    this.#path = path
    this.#token = token
    this.#log = log
  }

  /** @throws MirrorError `CONFIGURATION` */
  static async open(path: string, log: Log): Promise<RotatingTokenFile> {
    return new RotatingTokenFile(path, await readToken(path), log)
  }

  /** As of the last `refresh`. */
  readonly current = (): string => this.#token

  /** Never rejects. The last token stays in use while the file has none, because it may be mid-rotation. */
  async refresh(): Promise<void> {
    try {
      this.#token = await readToken(this.#path)
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing)
        this.#log.warn({ err: error }, "could not read the parent's token; the last one stays in use")
      this.#isFailing = true
    }
  }
}

async function readToken(path: string): Promise<string> {
  const invalid = (problem: string) => new MirrorError('CONFIGURATION', `${KEY}: ${path} ${problem}`, { key: KEY })
  const text = await readFile(path, 'utf8').catch((error: unknown) => {
    throw invalid(`cannot be read (${getErrnoCodeOrUnknown(error)})`)
  })
  const token = text.trim()
  if (!/^[\x21-\x7e]+$/.test(token)) throw invalid('must contain only the token, as one line of ASCII text')
  return token
}
