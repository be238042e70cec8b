import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { getErrorMessage, isMirrorError } from '../base/errors.ts'
import { parseJson } from '../base/json.ts'
import { listFirst } from '../base/list-first.ts'
import { pluralize } from '../base/plural.ts'
import { describeSkippedSeedItems, skipsSeedItem, suggestOriginAndGitSettings } from '../config/unlisted-sources.ts'
import { SeedChain } from '../server/seed/chain.ts'
import { indexExport } from '../server/seed/export-index.ts'
import { listSeedFiles, readSeedFile, statSeedFile } from '../server/seed/files.ts'
import { findImportedSeedFile, SEED_RECORD_KEY, SeedImportRecord } from '../server/seed/record.ts'
import { unpackExportArchive } from '../server/store/disk/export-archive.ts'
import { decompressExport } from '../server/store/disk/export-wrappers.ts'
import { recordFilePath } from '../server/store/disk/record-path.ts'
import { assertExportBlobIntact } from '../server/store/export-entry.ts'
import { findDetachedExportSignatureFiles, readDetachedExportSignatures } from '../terraform/verify/signature-files.ts'
import { prepareExportVerification } from '../terraform/verify/signed-export.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const report = createDoctorFindingFactory('seed')
const MAX_NAMED = 5
const MAX_GAPS = 20
const CLOSE_GAP = 'If a root uses that, warm the root again, and add its export to the seed.'
const GAPS_UNCHECKED = 'only the import finds gaps between exports; run doctor again after the start'
const RETRY = 'Correct that. If the mirror does not retry by itself, send SIGHUP or restart it.'

/** What reading the seed's files has shown. */
interface SeedInspection {
  readonly findings: DoctorFinding[]
  readonly paths: readonly string[]
  /** The files that the next import would read. */
  readonly newPaths: string[]
  /** The addresses in new files, and those that earlier imports skipped. */
  readonly addresses: Set<string>
}

/**
 * Whether the seed is imported. Each file's signature is verified. New files are also checked for damage and unlisted
 * hosts, and files in place for damage. Items are not verified.
 */
export async function diagnoseSeedImport(context: DoctorContext, signal: AbortSignal): Promise<DoctorFinding[]> {
  const { config, otherUser } = context
  const { seed, dataDir } = config
  if (seed === undefined) return []
  if (otherUser !== undefined) return [report.inaccessible(dataDir, otherUser)]
  const record = SeedImportRecord.parse(
    parseJson(await readFile(join(dataDir, 'records', recordFilePath(SEED_RECORD_KEY))).catch(() => '')),
  )
  const inspection = await inspectSeed(seed, record, context, signal)
  const { findings, addresses } = inspection
  const isEmpty = record.files.every(({ items }) => items === 0)
  const skipped = new Set([...addresses].filter((address) => skipsSeedItem(config, address)))
  const maySkip = skipped.size > 0 && (!isEmpty || skipped.size < addresses.size)
  const notes = maySkip ? [report.warning(...describeSkippedSeedItems(config, skipped))] : []
  notes.push(...(await checkOmittedItems(inspection, record, context, signal)), ...describeGaps(record))
  if (!maySkip) findings.push(...describeUnservedItems(addresses, context))
  if (findings.length === 0 && addresses.size === 0 && isEmpty)
    return [report.problem(`${seed} has no items`, 'Warm the online mirror, and export again.')]
  const hasProblem = findings.some(({ verdict }) => verdict === 'problem')
  if (record.problems.length > 0 && !hasProblem) findings.push(describeFailedImport(record, context))
  if (findings.length > 0) return [...findings, ...notes]
  const unchecked = describeUncheckedGaps(inspection, record, context)
  return [describeImportState(seed, inspection, context), ...notes, ...unchecked]
}

function describeImportState(
  seed: string,
  { paths, newPaths }: SeedInspection,
  { isRunning }: DoctorContext,
): DoctorFinding {
  if (newPaths.length === 0) return report.ok(`${seed} is imported (${pluralize(paths.length, 'export')})`)
  if (!isRunning) return report.ok(`the next start imports ${newPaths.join(', ')}`)
  return report.warning(
    `not imported yet: ${newPaths.join(', ')}`,
    "Wait if the mirror's log shows a running import. Otherwise send SIGHUP or restart the mirror.",
  )
}

function describeFailedImport({ problems }: SeedImportRecord, { isRunning }: DoctorContext): DoctorFinding {
  const createFinding = isRunning ? report.problem : report.warning
  return createFinding(
    `the last import failed: ${problems.join('; ')}`,
    'Once that is corrected, send SIGHUP or restart the mirror.',
  )
}

function describeUnservedItems(addresses: Set<string>, { config }: DoctorContext): DoctorFinding[] {
  return suggestOriginAndGitSettings(config, addresses).map((line) =>
    report.problem('the seed has items that this configuration does not serve', `Add this to it: ${line}`),
  )
}

/** Says that gaps were not checked, if the next start imports one of several exports. */
function describeUncheckedGaps(
  { paths, newPaths }: SeedInspection,
  record: SeedImportRecord,
  { isRunning }: DoctorContext,
): DoctorFinding[] {
  if (isRunning || newPaths.length === 0) return []
  const mayHaveGaps = paths.length > 1 || record.files.length > 0
  return mayHaveGaps ? [report.skipped(GAPS_UNCHECKED)] : []
}

/** The gaps that the mirror found at its last check. */
function describeGaps({ gaps }: SeedImportRecord): DoctorFinding[] {
  const named = gaps.slice(0, MAX_GAPS).map((reason) => report.warning(`gap: ${reason}`, CLOSE_GAP))
  if (gaps.length <= MAX_GAPS) return named
  const rest = `the seed has ${pluralize(gaps.length - MAX_GAPS, 'more gap')}`
  return [
    ...named,
    report.warning(rest, 'The log of the import names them. "terramirror wanted" lists what is missing.'),
  ]
}

/** Warns of items that an incremental export omits, and that no other file of the seed has. */
async function checkOmittedItems(
  { paths, findings }: SeedInspection,
  record: SeedImportRecord,
  { config }: DoctorContext,
  signal: AbortSignal,
): Promise<DoctorFinding[]> {
  let gaps: string[]
  try {
    gaps = await findChainGaps(paths, signal)
  } catch (error) {
    // Any other finding already names the file that cannot be read.
    if (findings.length > 0) return []
    return [report.skipped(`could not look for omitted items: ${getErrorMessage(error)}`)]
  }
  // Cached and purged items count too, because the next pod will lack them.
  const banned = new Set(record.banned)
  const lost = gaps.filter((name) => !banned.has(name) && !skipsSeedItem(config, name.replace(/ .*/, '')))
  if (lost.length === 0) return []
  return [
    report.warning(
      `an export from --after omits ${listFirst(lost, MAX_NAMED)}, which no file of the seed has`,
      'Add the earlier exports, or replace all with a full export. If you have purged a version, ban it, because a new pod does not know of the purge.',
    ),
  ]
}

async function findChainGaps(paths: readonly string[], signal: AbortSignal): Promise<string[]> {
  const chain = new SeedChain(signal)
  for (const path of paths) {
    const file = await statSeedFile(path)
    await chain.add({ file, index: await indexExport(file, signal).catch(() => undefined) })
  }
  return await chain.findGaps()
}

async function inspectSeed(
  seed: string,
  record: SeedImportRecord,
  context: DoctorContext,
  signal: AbortSignal,
): Promise<SeedInspection> {
  const findings: DoctorFinding[] = []
  const addError = (path: string, error: unknown): undefined => {
    if (signal.aborted) findings.push(report.skipped(`${path} could not be read completely in time`))
    else if (isMirrorError(error)) findings.push(report.problem(`${path}: ${error.message}`, RETRY))
    else throw error
  }
  const listing = await listSeedFiles(seed).catch((error) => addError(seed, error))
  const inspection: SeedInspection = { findings, paths: listing?.paths ?? [], newPaths: [], addresses: new Set() }
  for (const path of inspection.paths)
    await inspectFile(path, { inspection, record }, context, signal).catch((error) => addError(path, error))
  return inspection
}

/** Adds one file's results to `inspection`. The results up to an error stay there. */
async function inspectFile(
  path: string,
  { inspection, record }: { inspection: SeedInspection; record: SeedImportRecord },
  context: DoctorContext,
  signal: AbortSignal,
): Promise<void> {
  const { config } = context
  const { findings, newPaths, addresses } = inspection
  const file = await statSeedFile(path)
  const read = () => readSeedFile(file, signal)
  const index = config.seedInPlace ? await indexExport(file, signal) : undefined
  const known = await findImportedSeedFile(record, file, read, index)
  if (known === undefined) {
    newPaths.push(path)
    await verifySignature(path, read, context)
    for await (const address of readAddresses(read())) addresses.add(address)
    return
  }
  if (known.inPlace) await assertExportIntact(read())
  const { skipped = [] } = known
  for (const address of skipped) addresses.add(address)
  if (skipped.some((address) => !skipsSeedItem(config, address))) newPaths.push(path)
  await verifySignature(path, read, context).catch((error: unknown) => {
    signal.throwIfAborted()
    const text = `a mirror with an empty cache would reject ${path}: ${getErrorMessage(error)}`
    findings.push(report.warning(text, 'Sign it with a trusted key.'))
  })
}

async function verifySignature(
  path: string,
  read: () => AsyncIterable<Uint8Array>,
  { config, now }: DoctorContext,
): Promise<void> {
  const signature =
    config.trustedExportKeys && (await readDetachedExportSignatures(await findDetachedExportSignatureFiles(path)))
  const parts = { now: now(), decompressExport, unpackExportArchive }
  const verify = await prepareExportVerification(config, { layout: 'export', signature }, parts)
  await verify?.(read)
}

/** @throws MirrorError `REQUEST_INVALID` if the export is damaged */
async function assertExportIntact(archive: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const entry of unpackExportArchive(archive)) {
    if (entry.kind !== 'record') await assertExportBlobIntact(entry)
  }
}

/** @throws MirrorError `REQUEST_INVALID` if the export is damaged */
async function* readAddresses(archive: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  for await (const entry of unpackExportArchive(archive)) {
    if (entry.kind === 'record') {
      const { address } = Object(entry.document)
      if (typeof address === 'string') yield address
    } else await assertExportBlobIntact(entry)
  }
}
