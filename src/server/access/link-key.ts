import { randomBytes } from 'node:crypto'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { MirrorError } from '../../base/errors.ts'
import { AtomicWriteDirectory } from '../../base/files/atomic-write-directory.ts'

const KEY_FILE = 'link-key'
const MIN_KEY_LENGTH = 32

/** The key in `stateDir/link-key`, so that signed links and encrypted jobs survive a restart. */
export class LinkKeyFile {
  readonly #directory: AtomicWriteDirectory
  readonly #loads = new SingleFlight<string>()

  constructor(stateDir: string) {
    this.#directory = new AtomicWriteDirectory(stateDir, { mode: 0o700, content: 'the key for links and jobs is' })
  }

  /**
   * If the file is missing, a new key is written. Concurrent callers get the same key.
   * @throws MirrorError `CONFIGURATION` if the file contains no key; `STORAGE_FULL`, `STORAGE_FAILED`
   */
  load(): Promise<string> {
    return this.#loads.run(KEY_FILE, () => this.#readOrCreate()).done
  }

  async #readOrCreate(): Promise<string> {
    const directory = this.#directory
    const key = (await directory.read(KEY_FILE))?.trim() ?? randomBytes(32).toString('base64url')
    // A crash can leave a file of zeros, which would be a key that anyone knows.
    if (key.length < MIN_KEY_LENGTH || key.includes('\0')) {
      const message = `${directory.file(KEY_FILE)} contains no key; delete the file, and the mirror creates a new one`
      throw new MirrorError('CONFIGURATION', message, { key: 'auth.linkKey' })
    }
    await directory.write(KEY_FILE, `${key}\n`, 0o600)
    return key
  }
}
