import { createHash } from 'node:crypto'
import { basename } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { formatExportSigner, type ImportItemResult } from '../../admin-api/transfer.ts'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { pluralize } from '../../base/plural.ts'
import { suggestOriginAndGitSettings } from '../../config/unlisted-sources.ts'
import {
  findDetachedExportSignatureFiles,
  listPossibleExportSignaturePaths,
  readDetachedExportSignatures,
} from '../../terraform/verify/signature-files.ts'
import type { AdminOperations } from '../admin/operations.ts'
import { getAddressFromItemName } from '../operations/activity/name-query.ts'
import { isJobItemSuccessful } from '../operations/jobs/job-items.ts'
import {
  findImportedSeedFile,
  listSeedFiles,
  readSeedFile,
  SEED_RECORD_KEY,
  type SeedFile,
  SeedImportRecord,
  seedImportError,
  statSeedFile,
} from '../store/disk/seed-files.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

const PROGRESS_MS = 5_000
/** How many different reasons are reported for one file. */
const MAX_REASONS = 5
/** A purge cannot help a mirror that does not start, or the next pod with an empty cache. */
const REPLACE_SEED =
  'a purge does not help if an older export in the seed has the first copy. In that case, replace the whole seed with one new full export, and start with an empty cache'
const LATER_FAILURE = 'could not import the seed; the mirror serves what it has, and tries again at the next reload'

/** Imports the exports of the setting `seed`. */
export class SeedImporter {
  readonly #path: string
  readonly #mirror: AssembledMirror
  readonly #imports: AdminOperations['import']
  readonly #oneAtATime = new ConcurrencyLimit(1)
  readonly #closed = new AbortController()
  #isQueued = false

  constructor(path: string, mirror: AssembledMirror, imports: AdminOperations['import']) {
    this.#path = path
    this.#mirror = mirror
    this.#imports = imports
  }

  /**
   * Imports the new files.
   * @throws MirrorError `CONFIGURATION` unless a seed has succeeded before; `STORAGE_*`; the abort reason of `signal`
   */
  async import(signal = this.#closed.signal): Promise<void> {
    const { dataDirectory, metrics, log } = this.#mirror
    const stored = SeedImportRecord.parse(await dataDirectory.records.get(SEED_RECORD_KEY))
    const record = structuredClone(stored)
    const problems = await this.#importAll(record, signal)
    const result = { ...record, problems, hasSucceeded: record.hasSucceeded || problems.length === 0 }
    if (!isDeepStrictEqual(result, stored)) await this.#save(result)
    metrics.instance.setSeedStatus({ hasFailed: problems.length > 0 })
    if (!result.hasSucceeded)
      throw seedImportError(['cannot start, because the seed was not imported', ...problems].join('\n'))
    if (problems.length > 0) log.error({ problems }, LATER_FAILURE)
    else log.info({ newFiles: record.files.length - stored.files.length }, 'the seed is imported')
  }

  /** A reload must not wait for the import, because the next reload may revoke a token. */
  importInBackground(): void {
    if (this.#isQueued || this.#closed.signal.aborted) return
    this.#isQueued = true
    void this.#oneAtATime.run(async () => {
      this.#isQueued = false
      try {
        await this.import()
      } catch (err) {
        if (this.#closed.signal.aborted) return
        this.#mirror.metrics.instance.setSeedStatus({ hasFailed: true })
        this.#mirror.log.error({ err }, LATER_FAILURE)
      }
    })
  }

  /** Interrupts an import in the background. */
  async close(): Promise<void> {
    this.#closed.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
    await this.#oneAtATime.run(async () => undefined)
  }

  /** Returns the problems of all files, so that one correction is enough. */
  async #importAll(record: SeedImportRecord, signal: AbortSignal): Promise<string[]> {
    const { config, log } = this.#mirror
    const problems: string[] = []
    const report = (path: string) => (err: unknown) => {
      signal.throwIfAborted()
      if (!isMirrorError(err)) log.error({ file: path, err }, 'unexpected error while importing the seed')
      problems.push(`${path}: ${isMirrorError(err) ? err.message : 'an unexpected error; see the log'}`)
      return undefined
    }
    const { paths = [], ignored = [] } = (await listSeedFiles(this.#path).catch(report(this.#path))) ?? {}
    const signatures = paths.flatMap((path) => listPossibleExportSignaturePaths(basename(path)))
    const names = ignored.filter((name) => !signatures.includes(name))
    if (names.length > 0) log.warn({ names: names.slice(0, 20) }, 'ignoring entries of the seed that are not exports')
    const unlisted = new Set<string>()
    for (const path of paths) {
      const rejected = (await this.#importFile(path, record, signal).catch(report(path))) ?? []
      problems.push(...summarize(rejected).map((text) => `${path}: rejected ${text}`))
      if (rejected.some(({ code }) => code === 'RELEASE_CHANGED')) problems.push(`${path}: ${REPLACE_SEED}`)
      for (const { item, code } of rejected)
        if (code === 'ORIGIN_NOT_ALLOWED') unlisted.add(getAddressFromItemName(item))
    }
    const lines = suggestOriginAndGitSettings(config, unlisted)
    if (lines.length > 0)
      problems.push(
        'Add this to the configuration (with Helm, under "config"), and keep the settings of existing entries:',
        ...lines,
      )
    if (problems.length === 0 && record.files.every(({ items }) => items === 0))
      problems.push(`${this.#path}: it has no items. Warm the online mirror, and export again`)
    return problems
  }

  /** Returns the rejected items. If there are none, it adds the file to `record`. */
  async #importFile(path: string, record: SeedImportRecord, signal: AbortSignal): Promise<ImportItemResult[]> {
    const { log } = this.#mirror
    const file = await statSeedFile(path)
    const known = await findImportedSeedFile(record, file, () =>
      this.#read(file, 'checking whether a seed file is new', signal),
    )
    if (known !== undefined) {
      known.stamp = file.stamp
      return []
    }
    const hash = createHash('sha256')
    let size = 0
    const bytes = this.#read(file, 'importing a seed file', signal, (chunk) => {
      hash.update(chunk)
      size += chunk.length
    })
    const options = { layout: 'export', signature: await this.#readSignature(path) } as const
    const { items, changes = [], gaps = [], signer } = await this.#imports.importArchive(bytes, signal, options)
    signal.throwIfAborted()
    for (const change of changes) log.info({ file: path }, change)
    for (const { reason } of gaps) log.warn({ file: path }, `gap: ${reason}`)
    for (const note of summarize(items.filter((item) => isJobItemSuccessful(item) && item.reason)))
      log.warn({ file: path }, note)
    const rejected = items.filter((item) => !isJobItemSuccessful(item))
    if (rejected.length > 0) return rejected
    const imported = { sha256: hash.digest('hex'), size, items: items.length }
    record.files.push({ ...imported, stamp: file.stamp })
    await this.#save(record)
    log.info({ file: path, ...imported, signer: signer && formatExportSigner(signer) }, 'imported a seed file')
    return []
  }

  async #readSignature(path: string): Promise<Uint8Array | undefined> {
    const { config, log } = this.#mirror
    const files = await findDetachedExportSignatureFiles(path)
    if (config.trustedExportKeys !== undefined) return await readDetachedExportSignatures(files)
    if (files.length > 0)
      log.warn({ files }, 'not verifying the signature of a seed file, because trustedExportKeys is not set')
    return undefined
  }

  /** Reads a file, and logs the progress. */
  async *#read(file: SeedFile, message: string, signal: AbortSignal, onChunk?: (chunk: Buffer) => void) {
    const { path, size } = file
    let position = 0
    const show = () =>
      this.#mirror.log.info({ file: path, size, percent: Math.floor((100 * position) / (size || 1)) }, message)
    show()
    using _timer = setInterval(show, PROGRESS_MS).unref()
    for await (const chunk of readSeedFile(file, signal)) {
      position += chunk.length
      onChunk?.(chunk)
      yield chunk
    }
  }

  /** A full disk must not stop a mirror that has its items, or hide why an import failed. */
  async #save(record: SeedImportRecord): Promise<void> {
    const { dataDirectory, log } = this.#mirror
    await dataDirectory.records
      .put(SEED_RECORD_KEY, record)
      .catch((err: unknown) => log.warn({ err }, 'could not record the seed, so its files may be imported again'))
  }
}

/** One line for each reason, because thousands of items can share one. */
function summarize(items: readonly ImportItemResult[]): string[] {
  const groups = [...Map.groupBy(items, ({ reason }) => reason)]
  const lines = groups
    .slice(0, MAX_REASONS)
    .map(
      ([reason, [first, ...others]]) =>
        `${first?.item}${others.length > 0 ? ` and ${others.length} more` : ''}: ${reason}`,
    )
  const rest = groups.slice(MAX_REASONS).flatMap(([, alike]) => alike)
  return rest.length === 0 ? lines : [...lines, pluralize(rest.length, 'more item')]
}
