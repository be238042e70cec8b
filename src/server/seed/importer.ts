import { basename } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { nextPoll } from '../../base/concurrency/next-poll.ts'
import { isMirrorError, MirrorError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import { describeSkippedSeedItems, suggestOriginAndGitSettings } from '../../config/unlisted-sources.ts'
import type { ReloadCause } from '../../config/watch.ts'
import { listPossibleExportSignaturePaths } from '../../terraform/verify/signature-files.ts'
import type { AuditEntry } from '../operations/audit/audit-log.ts'
import { getAddressFromItemName } from '../operations/names/name-query.ts'
import { SeedChain } from './chain.ts'
import { importSeedFile, openSeedFile, type SeedFileRequest, type SeedFileResult } from './file-import.ts'
import { listSeedFiles, seedImportError, stampSeedFiles } from './files.ts'
import { updateSeedGaps } from './gaps.ts'
import { summarizeImportReasons } from './log.ts'
import { isItemBanned, listLostItems, markLostItems } from './lost-items.ts'
import type { SeedParts } from './parts.ts'
import { SEED_RECORD_KEY, SeedImportRecord, saveSeedRecord } from './record.ts'
import { dropItemsOfRemovedFiles } from './removed-files.ts'

const POLL_MS = 1_000
/** A purge cannot help a mirror that does not start, or the next pod with an empty cache. */
const REPLACE_SEED =
  'an item differs from its first copy. If an older export in the seed has that copy, a purge does not help. In that case, replace the whole seed with one new full export, and start with an empty cache'
const ADD_SETTINGS =
  'Add this to the configuration (with Helm, under "config"), and keep the settings of existing entries:'
const NO_ITEMS = 'it has no items. Warm the online mirror, and export again'
const LOST =
  'an export is missing from the seed, so jobs that select these versions fail; restore that file, or ban the versions'
const UNCHECKED = 'could not check whether an export is missing from the seed, so jobs may install older versions'
const LATER_FAILURE = 'could not import the seed; the mirror serves what it has, and tries again at the next reload'

/** Imports the exports of the setting `seed`. */
export class SeedImporter {
  readonly #path: string
  readonly #parts: SeedParts
  readonly #oneAtATime = new ConcurrencyLimit(1)
  readonly #closed = new AbortController()
  #isQueued = false
  #isRecheckQueued = false
  /** A file that is still being copied has an empty stamp. */
  #stamps = new Map<string, string>()
  /** The watcher tries a file again only if it has another stamp. */
  readonly #attempts = new Map<string, { stamp: string | undefined; result: Promise<SeedFileResult> }>()
  #warning: string | undefined
  #lost: readonly string[] = []
  #omitted: readonly string[] = []

  constructor(path: string, parts: SeedParts) {
    this.#path = path
    this.#parts = parts
    parts.metrics.onRead(() => parts.metrics.instance.seedLostItems.set(listLostItems(parts).length))
    parts.audit.onOperation = (entries) => {
      if (entries.some(isManualCacheChange)) this.#recheck()
    }
  }

  /**
   * Imports the new files.
   * @throws MirrorError `CONFIGURATION` unless a seed has succeeded before; `STORAGE_*`; the abort reason of `signal`
   */
  async import(signal = this.#closed.signal, isPoll = false): Promise<void> {
    const { records, metrics, log } = this.#parts
    const stored = SeedImportRecord.parse(await records.get(SEED_RECORD_KEY))
    const record = structuredClone(stored)
    if (!isPoll) {
      this.#attempts.clear()
      this.#stamps = await stampSeedFiles(this.#path, listPossibleExportSignaturePaths)
    }
    const problems = await this.#importAll(record, signal, isPoll)
    const result = { ...record, problems, hasSucceeded: record.hasSucceeded || problems.length === 0 }
    if (!isDeepStrictEqual(result, stored)) await saveSeedRecord(result, this.#parts)
    metrics.instance.setSeedStatus({ hasFailed: problems.length > 0 })
    if (!result.hasSucceeded)
      throw seedImportError(['cannot start, because the seed was not imported', ...problems].join('\n'))
    if (isPoll && isDeepStrictEqual(problems, stored.problems)) return
    const newFiles = record.files.filter(({ sha256 }) => !stored.files.some((each) => each.sha256 === sha256)).length
    if (problems.length > 0) log.error({ problems }, LATER_FAILURE + (this.#isWatched ? ' or change of the file' : ''))
    else log.info({ newFiles }, 'the seed is imported')
  }

  /** Other operators check a file between copying it and SIGHUP. */
  get #isWatched(): boolean {
    const { clientConfigDir, trustedExportKeys } = this.#parts.config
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
        const matters = this.#parts.config.seedInPlace || [...this.#stamps.values()].some(Boolean)
        if (matters && !isDeepStrictEqual(this.#stamps, before)) await this.#importAgain(true)
      })
    }
  }

  /** A reload must not wait for the import, because the next reload may revoke a token. */
  onReload(cause: ReloadCause): void {
    if (cause === 'mount' && !this.#isWatched) this.#recheck()
    else this.#queueImport()
  }

  #queueImport(): void {
    if (this.#isQueued || this.#closed.signal.aborted) return
    this.#isQueued = true
    void this.#oneAtATime.run(() => {
      this.#isQueued = false
      return this.#importAgain(false)
    })
  }

  /** Updates what the record tells `doctor`, in the background and without reading the seed. */
  #recheck(): void {
    const { records, log } = this.#parts
    const { signal } = this.#closed
    if (this.#isRecheckQueued || signal.aborted) return
    this.#isRecheckQueued = true
    const checking = this.#oneAtATime.run(async () => {
      this.#isRecheckQueued = false
      const stored = SeedImportRecord.parse(await records.get(SEED_RECORD_KEY))
      const record = structuredClone(stored)
      await this.#updateFindings(record, signal)
      if (!isDeepStrictEqual(record, stored)) await saveSeedRecord(record, this.#parts)
    })
    checking.catch((err: unknown) => {
      if (!signal.aborted) log.warn({ err }, 'could not check the seed for gaps; the next reload tries again')
    })
  }

  async #updateFindings(record: SeedImportRecord, signal: AbortSignal): Promise<void> {
    record.banned = this.#omitted.filter((name) => isItemBanned(name, this.#parts))
    await updateSeedGaps(record, signal, this.#parts)
  }

  async #importAgain(isPoll: boolean): Promise<void> {
    await this.import(this.#closed.signal, isPoll).catch((err: unknown) => {
      if (this.#closed.signal.aborted) return
      this.#parts.metrics.instance.setSeedStatus({ hasFailed: true })
      this.#parts.log.error({ err }, LATER_FAILURE)
    })
  }

  /** Interrupts an import in the background. */
  async close(): Promise<void> {
    this.#closed.abort(new MirrorError('SHUTTING_DOWN', 'this mirror is stopping', {}))
    await this.#oneAtATime.run(async () => undefined)
  }

  /** Returns the problems of all files, so that one correction is enough. */
  async #importAll(record: SeedImportRecord, signal: AbortSignal, isPoll: boolean): Promise<string[]> {
    const { seedArchives, log } = this.#parts
    const problems: string[] = []
    const report = (path: string) => (err: unknown) => {
      signal.throwIfAborted()
      if (!isMirrorError(err)) log.error({ file: path, err }, 'unexpected error while importing the seed')
      problems.push(`${path}: ${isMirrorError(err) ? err.message : 'an unexpected error; see the log'}`)
      return undefined
    }
    const paths = (await this.#listFiles(isPoll).catch(report(this.#path))) ?? []
    const chain = new SeedChain(signal)
    const request: SeedFileRequest = {
      record,
      openGaps: new Map(),
      mayBeIncomplete: record.hasSucceeded && this.#isWatched,
      signal,
    }
    const results: SeedFileResult[] = []
    for (const path of paths) {
      const result = await this.#importIfDue(path, request, { chain, isPoll }).catch(report(path))
      if (result === undefined) continue
      results.push(result)
      problems.push(...describeRejections(result).map((text) => `${path}: ${text}`))
    }
    const isWhole = problems.length === 0 && paths.every((path) => this.#stamps.get(path))
    // Before any item is dropped, so that no job selects an older version in between.
    await this.#markLostItems(chain, { isWhole, signal })
    await seedArchives?.scan()
    await seedArchives?.copyPinned()
    // A file that is still being copied may have the archives of the one that it replaces.
    if (isWhole) {
      const importAgain = async (again: ReadonlySet<string>) => {
        for (const path of paths)
          await importSeedFile(await openSeedFile(path, signal, this.#parts), { ...request, again }, this.#parts)
      }
      await dropItemsOfRemovedFiles(this.#parts, record, importAgain, signal).catch(report(this.#path))
    }
    for (const { file, reason } of request.openGaps.values()) log.warn({ file }, `gap: ${reason}`)
    this.#omitted = chain.listOpenGaps()
    await this.#updateFindings(record, signal)
    problems.push(...suggestSettings(this.#parts.config, results))
    const isEmpty = problems.length === 0 && record.files.every(({ items }) => items === 0)
    const warning = describeSkipped(this.#parts.config, results)
    if (isEmpty) problems.push(`${this.#path}: ${warning ? `nothing is left after ${warning}` : NO_ITEMS}`)
    else if (warning && warning !== this.#warning) log.warn(warning)
    this.#warning = warning
    return problems
  }

  async #listFiles(isPoll: boolean): Promise<string[]> {
    const { paths, ignored } = await listSeedFiles(this.#path)
    const signatures = paths.flatMap((path) => listPossibleExportSignaturePaths(basename(path)))
    const names = ignored.filter((name) => !signatures.includes(name))
    if (!isPoll && names.length > 0)
      this.#parts.log.warn({ names: names.slice(0, 20) }, 'ignoring entries of the seed that are not exports')
    return paths
  }

  /**
   * Returns the result of the last attempt if a poll finds the file unchanged or still being copied. Only an accepted
   * file joins the chain, so a file with a bad signature has no effect.
   */
  async #importIfDue(
    path: string,
    request: SeedFileRequest,
    { chain, isPoll }: { chain: SeedChain; isPoll: boolean },
  ): Promise<SeedFileResult | undefined> {
    const stamp = this.#stamps.get(path)
    if (isPoll && !stamp) return await this.#attempts.get(path)?.result
    const opening = openSeedFile(path, request.signal, this.#parts)
    if (!isPoll || stamp !== this.#attempts.get(path)?.stamp)
      this.#attempts.set(path, { stamp, result: opening.then((file) => importSeedFile(file, request, this.#parts)) })
    const [opened, result] = await Promise.all([opening, this.#attempts.get(path)?.result])
    await chain.add(opened).catch((err: unknown) => this.#warnOfUnchecked(err, request.signal))
    return result
  }

  async #markLostItems(chain: SeedChain, pass: { isWhole: boolean; signal: AbortSignal }): Promise<void> {
    const lost = await markLostItems(chain, pass, this.#parts).catch((err) => this.#warnOfUnchecked(err, pass.signal))
    if (lost === undefined || isDeepStrictEqual(lost, this.#lost)) return
    this.#lost = lost
    if (lost.length > 0) this.#parts.log.warn({ count: lost.length, items: lost.slice(0, 100) }, LOST)
  }

  #warnOfUnchecked(err: unknown, signal: AbortSignal): undefined {
    signal.throwIfAborted()
    const { isComplete, failure } = this.#parts.inventory
    // Nothing would repeat the check once the records can be read.
    if (!isComplete && failure) throw failure
    this.#parts.log.warn({ err }, UNCHECKED)
  }
}

function isManualCacheChange({ action, effect, bans }: AuditEntry): boolean {
  if (action === 'importSeed' || action === 'purgeSeed') return false
  if (bans !== undefined) return true
  return effect === 'added' || effect === 'removed' || effect === 'forgotten'
}

function describeRejections({ rejected }: SeedFileResult): string[] {
  const reasons = summarizeImportReasons(rejected).map((text) => `rejected ${text}`)
  return rejected.some(({ code }) => code === 'RELEASE_CHANGED') ? [REPLACE_SEED, ...reasons] : reasons
}

/** The settings that would allow the items of unlisted hosts. */
function suggestSettings(config: Config, results: readonly SeedFileResult[]): string[] {
  const unlisted = results.flatMap(({ rejected }) => rejected).filter(({ code }) => code === 'ORIGIN_NOT_ALLOWED')
  const lines = suggestOriginAndGitSettings(config, new Set(unlisted.map(({ item }) => getAddressFromItemName(item))))
  return lines.length === 0 ? [] : [ADD_SETTINGS, ...lines]
}

function describeSkipped(config: Config, results: readonly SeedFileResult[]): string | undefined {
  const unserved = new Set(results.flatMap(({ skipped }) => skipped))
  return unserved.size === 0 ? undefined : describeSkippedSeedItems(config, unserved).join('. ')
}
