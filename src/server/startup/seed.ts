import { createHash } from 'node:crypto'
import { basename } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { formatExportSigner, type ImportItemResult } from '../../admin-api/transfer.ts'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import { describeSkippedSeedItems, skipsSeedItem, suggestOriginAndGitSettings } from '../../config/unlisted-sources.ts'
import { nextPoll, type ReloadCause } from '../../config/watch.ts'
import {
  findDetachedExportSignatureFiles,
  listPossibleExportSignaturePaths,
  readDetachedExportSignatures,
} from '../../terraform/verify/signature-files.ts'
import type { AdminOperations } from '../admin/operations.ts'
import { getAddressFromItemName } from '../operations/activity/name-query.ts'
import { AuditedChange } from '../operations/audit/audited-change.ts'
import { isJobItemSuccessful } from '../operations/jobs/job-items.ts'
import { unpackExportArchive } from '../store/disk/export-archive.ts'
import { indexExport } from '../store/disk/export-index.ts'
import {
  findImportedSeedFile,
  listSeedFiles,
  readSeedFile,
  SEED_RECORD_KEY,
  SeedImportRecord,
  seedImportError,
  stampSeedFiles,
  statSeedFile,
} from '../store/disk/seed-files.ts'
import type { AssembledMirror } from './assemble-mirror.ts'
import { dropLostSeedItems } from './lost-seed-items.ts'
import { logSeedProgress, summarizeImportReasons } from './seed-log.ts'

const POLL_MS = 1_000
/** A purge cannot help a mirror that does not start, or the next pod with an empty cache. */
const REPLACE_SEED =
  'an item differs from its first copy. If an older export in the seed has that copy, a purge does not help. In that case, replace the whole seed with one new full export, and start with an empty cache'
const NO_ITEMS = 'it has no items. Warm the online mirror, and export again'
const COMPRESSED =
  'copied the whole seed file, because it is compressed or padded; seedInPlace needs the tar that export wrote'
const LATER_FAILURE = 'could not import the seed; the mirror serves what it has, and tries again at the next reload'

type FileResult = { readonly rejected?: ImportItemResult[]; readonly skipped?: string[] }

/** Imports the exports of the setting `seed`. */
export class SeedImporter {
  readonly #path: string
  readonly #mirror: AssembledMirror
  readonly #imports: AdminOperations['import']
  readonly #oneAtATime = new ConcurrencyLimit(1)
  readonly #closed = new AbortController()
  #isQueued = false
  /** A file that is still being copied has an empty stamp. */
  #stamps = new Map<string, string>()
  /** The watcher tries a file again only if it has another stamp. */
  readonly #attempts = new Map<string, { stamp: string | undefined; result: Promise<FileResult> }>()
  #warning: string | undefined

  constructor(path: string, mirror: AssembledMirror, imports: AdminOperations['import']) {
    this.#path = path
    this.#mirror = mirror
    this.#imports = imports
  }

  /**
   * Imports the new files.
   * @throws MirrorError `CONFIGURATION` unless a seed has succeeded before; `STORAGE_*`; the abort reason of `signal`
   */
  async import(signal = this.#closed.signal, isPoll = false): Promise<void> {
    const { dataDirectory, metrics, log } = this.#mirror
    const stored = SeedImportRecord.parse(await dataDirectory.records.get(SEED_RECORD_KEY))
    const record = structuredClone(stored)
    if (!isPoll) {
      this.#attempts.clear()
      this.#stamps = await stampSeedFiles(this.#path, listPossibleExportSignaturePaths)
    }
    const problems = await this.#importAll(record, signal, isPoll)
    const result = { ...record, problems, hasSucceeded: record.hasSucceeded || problems.length === 0 }
    if (!isDeepStrictEqual(result, stored)) await this.#save(result)
    metrics.instance.setSeedStatus({ hasFailed: problems.length > 0 })
    if (!result.hasSucceeded)
      throw seedImportError(['cannot start, because the seed was not imported', ...problems].join('\n'))
    if (isPoll && isDeepStrictEqual(problems, stored.problems)) return
    if (problems.length > 0) log.error({ problems }, LATER_FAILURE + (this.#isWatched ? ' or change of the file' : ''))
    else log.info({ newFiles: record.files.length - stored.files.length }, 'the seed is imported')
  }

  /** Other operators check a file between copying it and SIGHUP. */
  get #isWatched(): boolean {
    const { clientConfigDir, trustedExportKeys } = this.#mirror.config
    return clientConfigDir !== undefined || trustedExportKeys !== undefined
  }

  /** Imports each file that has changed and then stayed the same for one poll, until `close`. Never rejects. */
  async watch(): Promise<void> {
    let seen = this.#stamps
    while (await nextPoll(this.#closed.signal, POLL_MS)) {
      if (!this.#isWatched) continue
      await this.#oneAtATime.run(async () => {
        const [before, now] = [this.#stamps, await stampSeedFiles(this.#path, listPossibleExportSignaturePaths)]
        const isAtRest = (path: string) => [seen.get(path), before.get(path)].includes(now.get(path))
        this.#stamps = new Map(Array.from(now, ([path, stamp]) => [path, isAtRest(path) ? stamp : '']))
        seen = now
        // With archives in place, it matters that all files are gone.
        const matters = this.#mirror.config.seedInPlace || [...this.#stamps.values()].some(Boolean)
        if (matters && !isDeepStrictEqual(this.#stamps, before)) await this.#importAgain(true)
      })
    }
  }

  /** A reload must not wait for the import, because the next reload may revoke a token. */
  onReload(cause: ReloadCause): void {
    if (this.#isQueued || this.#closed.signal.aborted || (cause === 'mount' && !this.#isWatched)) return
    this.#isQueued = true
    void this.#oneAtATime.run(() => {
      this.#isQueued = false
      return this.#importAgain(false)
    })
  }

  async #importAgain(isPoll: boolean): Promise<void> {
    await this.import(this.#closed.signal, isPoll).catch((err: unknown) => {
      if (this.#closed.signal.aborted) return
      this.#mirror.metrics.instance.setSeedStatus({ hasFailed: true })
      this.#mirror.log.error({ err }, LATER_FAILURE)
    })
  }

  /** Interrupts an import in the background. */
  async close(): Promise<void> {
    this.#closed.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
    await this.#oneAtATime.run(async () => undefined)
  }

  /** Returns the problems of all files, so that one correction is enough. */
  async #importAll(record: SeedImportRecord, signal: AbortSignal, isPoll: boolean): Promise<string[]> {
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
    if (!isPoll && names.length > 0)
      log.warn({ names: names.slice(0, 20) }, 'ignoring entries of the seed that are not exports')
    await this.#mirror.seedArchives?.scan()
    const unlisted = new Set<string>()
    const unserved = new Set<string>()
    for (const path of paths) {
      const stamp = this.#stamps.get(path)
      if (!isPoll || (stamp && stamp !== this.#attempts.get(path)?.stamp))
        this.#attempts.set(path, { stamp, result: this.#importFile(path, record, signal) })
      const { rejected = [], skipped = [] } = (await this.#attempts.get(path)?.result.catch(report(path))) ?? {}
      for (const address of skipped) unserved.add(address)
      if (rejected.some(({ code }) => code === 'RELEASE_CHANGED')) problems.push(`${path}: ${REPLACE_SEED}`)
      problems.push(...summarizeImportReasons(rejected).map((text) => `${path}: rejected ${text}`))
      for (const { item } of rejected.filter(({ code }) => code === 'ORIGIN_NOT_ALLOWED'))
        unlisted.add(getAddressFromItemName(item))
    }
    await this.#mirror.seedArchives?.copyPinned()
    // A file that is still being copied may have the archives of the one that it replaces.
    if (problems.length === 0 && paths.every((path) => this.#stamps.get(path))) {
      const importAgain = async (names: ReadonlySet<string>) => {
        for (const path of paths) await this.#importFile(path, record, signal, names)
      }
      await dropLostSeedItems(this.#mirror, record, importAgain, signal).catch(report(this.#path))
    }
    const lines = suggestOriginAndGitSettings(config, unlisted)
    if (lines.length > 0)
      problems.push(
        'Add this to the configuration (with Helm, under "config"), and keep the settings of existing entries:',
        ...lines,
      )
    const warning = unserved.size > 0 ? describeSkippedSeedItems(config, unserved).join('. ') : undefined
    if (problems.length === 0 && record.files.every(({ items }) => items === 0))
      problems.push(`${this.#path}: ${warning ? `nothing is left after ${warning}` : NO_ITEMS}`)
    else if (warning && warning !== this.#warning) log.warn(warning)
    this.#warning = warning
    return problems
  }

  /**
   * Adds the file to `record`, unless an item is rejected.
   * Of a known file, it imports only skipped items, and those named in `again`.
   */
  async #importFile(
    path: string,
    record: SeedImportRecord,
    signal: AbortSignal,
    again?: ReadonlySet<string>,
  ): Promise<FileResult> {
    const { config, log } = this.#mirror
    const file = await statSeedFile(path)
    const found = config.seedInPlace ? await indexExport(file, signal) : undefined
    const read = (message: string, onChunk?: (chunk: Buffer) => void) =>
      logSeedProgress(readSeedFile(file, signal), { file, message, log, onChunk })
    const known = await findImportedSeedFile(record, file, () => read('checking whether a seed file is new'), found)
    const index = known && !known.inPlace ? undefined : found
    if (known !== undefined) {
      known.stamp = file.stamp
      const { skipped = [] } = known
      if (!again && skipped.every((address) => skipsSeedItem(config, address))) return { skipped }
    } else if (!index && record.hasSucceeded && this.#isWatched && config.trustedExportKeys === undefined) {
      // A stalled copy would be imported in part. Verifying a signature includes this check.
      for await (const _ of unpackExportArchive(readSeedFile(file, signal)));
    }
    const skipped = new Set<string>()
    const only = (address: string, name?: string): boolean => {
      if (name !== undefined && again?.has(name)) return true
      if (known && !known.skipped?.includes(address)) return false
      if (skipsSeedItem(config, address)) skipped.add(address)
      return !skipped.has(address)
    }
    const hash = createHash('sha256')
    const bytes = index
      ? { [Symbol.asyncIterator]: () => logSeedProgress(index.read(), { file, message: 'verifying a seed file', log }) }
      : read('importing a seed file', (chunk) => hash.update(chunk))
    const signature = await this.#readSignature(path)
    const audit = new AuditedChange(this.#mirror.audit, 'importSeed')
    const options = { layout: 'export', signature, only, inPlace: index?.entries(), audit } as const
    const importAll = () => this.#imports.importArchive(bytes, signal, options)
    const { items, changes = [], gaps = [], signer } = await audit.run(path, importAll)
    signal.throwIfAborted()
    if (config.seedInPlace && !found && !known) log.warn({ file: path }, COMPRESSED)
    for (const change of changes) log.info({ file: path }, change)
    for (const { reason } of gaps) log.warn({ file: path }, `gap: ${reason}`)
    for (const note of summarizeImportReasons(items.filter((item) => isJobItemSuccessful(item) && item.reason)))
      log.warn({ file: path }, note)
    const rejected = items.filter((item) => !isJobItemSuccessful(item))
    if (rejected.length > 0) return { rejected, skipped: [...skipped] }
    const sha256 = index?.sha256 ?? hash.digest('hex')
    const imported = { size: file.size, items: items.length, ...(index ? { inPlace: true } : { sha256 }) }
    if (known) Object.assign(known, { items: known.items + items.length, skipped: [...skipped] })
    else record.files.push({ ...imported, sha256, stamp: file.stamp, skipped: [...skipped] })
    await this.#save(record)
    log.info({ file: path, ...imported, signer: signer && formatExportSigner(signer) }, 'imported a seed file')
    return { skipped: [...skipped] }
  }

  async #readSignature(path: string): Promise<Uint8Array | undefined> {
    const { config, log } = this.#mirror
    const files = await findDetachedExportSignatureFiles(path)
    if (config.trustedExportKeys !== undefined) return await readDetachedExportSignatures(files)
    if (files.length > 0)
      log.warn({ files }, 'not verifying the signature of a seed file, because trustedExportKeys is not set')
    return undefined
  }

  /** A full disk must not stop a mirror that has its items, or hide why an import failed. */
  async #save(record: SeedImportRecord): Promise<void> {
    const { dataDirectory, log } = this.#mirror
    const { files = [], partial } = Object.groupBy(record.files, ({ skipped, inPlace }) =>
      inPlace || skipped?.length ? 'partial' : 'files',
    )
    await dataDirectory.records
      .put(SEED_RECORD_KEY, { ...record, files, partial })
      .catch((err: unknown) => log.warn({ err }, 'could not record the seed, so its files may be imported again'))
  }
}
