import { access, constants } from 'node:fs/promises'
import { nextPoll } from '../../base/concurrency/next-poll.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { describeReplacedMounts, REPLACED_MOUNT_REMEDY } from '../../config/replaced-mounts.ts'
import { listNamedFiles } from './file-check.ts'
import type { ServerOptions } from './server-options.ts'

const POLL_INTERVAL_MS = 2_000

/** Warns of files whose changes cannot reach the mirror. They trigger no reload, so nothing else would report them. */
export class OutdatedFileWatcher implements Disposable {
  readonly #options: ServerOptions
  readonly #stopped = new AbortController()
  readonly #logged = new Set<string>()

  constructor(options: ServerOptions) {
    this.#options = options
  }

  /** Logs each warning once, until it is disposed. Never rejects. */
  async watch(): Promise<void> {
    do await this.#logNewWarnings()
    while (await nextPoll(this.#stopped.signal, POLL_INTERVAL_MS))
  }

  /** Logs the warnings that still apply. Never rejects. */
  async repeatWarnings(): Promise<void> {
    this.#logged.clear()
    await this.#logNewWarnings()
  }

  [Symbol.dispose](): void {
    this.#stopped.abort()
  }

  async #logNewWarnings(): Promise<void> {
    const { config, listWatchedFiles, log } = this.#options
    const watched = listWatchedFiles?.() ?? []
    const replaced = await describeReplacedMounts([...watched, ...(await listNamedFiles(config))])
    const warnings = [
      ...replaced.map((text) => `${text}. ${REPLACED_MOUNT_REMEDY}`),
      ...(await describeDenied(watched)),
    ]
    for (const warning of warnings) {
      if (!this.#logged.has(warning)) log.warn(warning)
      this.#logged.add(warning)
    }
  }
}

/** A replacement has its own owner and mode. */
async function describeDenied(files: readonly string[]): Promise<string[]> {
  const descriptions: string[] = []
  for (const file of files) {
    const errno = await access(file, constants.R_OK).catch(getErrnoCode)
    if (errno === 'EACCES')
      descriptions.push(`${file} cannot be read (EACCES), so its changes do not apply. Let the mirror's user read it.`)
  }
  return descriptions
}
