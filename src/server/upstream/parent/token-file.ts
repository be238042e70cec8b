import { MirrorError } from '../../../base/errors.ts'
import { decodeText, readSettingFile } from '../../../base/files/text-file.ts'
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
    return new RotatingTokenFile(path, await readParentToken(path), log)
  }

  /** As of the last `refresh`. */
  readonly current = (): string => this.#token

  /** Never rejects. The last token stays in use while the file has none, because it may be mid-rotation. */
  async refresh(): Promise<void> {
    try {
      this.#token = await readParentToken(this.#path)
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing)
        this.#log.warn({ err: error }, "could not read the parent's token; the last one stays in use")
      this.#isFailing = true
    }
  }
}

/** @throws MirrorError `CONFIGURATION` */
export async function readParentToken(path: string): Promise<string> {
  const token = decodeText(await readSettingFile(path, KEY)).trim()
  if (/^[\x21-\x7e]+$/.test(token)) return token
  const message = `${KEY}: ${path} must contain only the token, as one line of ASCII text`
  throw new MirrorError('CONFIGURATION', message, { key: KEY })
}
