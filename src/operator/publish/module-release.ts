import { Readable } from 'node:stream'
import { isMirrorError } from '../../base/errors.ts'
import { firstPiece } from '../../base/files/first-piece.ts'
import { CommandError, wrongUse } from '../../command-line/command-error.ts'
import { checkModule } from '../../terraform/hcl/module-check.ts'
import { layOutTree } from '../../terraform/module-archive/tree-layout.ts'
import { MAX_POINTER_BYTES, parseLfsPointer } from '../../terraform/protocol/git-lfs.ts'
import { findEnclosingPath } from '../../terraform/protocol/release-files.ts'
import { type Patterns, patternMatcher, REASONS, selectFiles, withDirectories } from './module-selection.ts'
import { LIMITS, type ModuleEntry, openModuleSource } from './module-source.ts'
import { type LeftOut, type Release, type ReleaseContent, reading } from './release.ts'

/** Every version of the mirror removes a directory that encloses all files. With this file beside it, none does. */
const TOP_MARKER = '.terramirror-keep'

/**
 * Selects and checks the files of a module's directory or archive. They can be read until `resources` is disposed of.
 * @throws CommandError
 */
export async function readModuleRelease(
  [path = '', ...others]: readonly string[],
  options: Patterns & { readonly version: string },
  resources: AsyncDisposableStack,
): Promise<Release> {
  if (others.length > 0) throw wrongUse('a module is one directory or one archive')
  try {
    return await readRelease(path, options, resources)
  } catch (error) {
    if (isMirrorError(error) && error.is('MODULE_INVALID')) throw wrongUse(`${path}: ${error.fields.reason}`)
    if (error instanceof Error && 'syscall' in error) return await reading(path, Promise.reject(error))
    throw error
  }
}

async function readRelease(
  root: string,
  { version, ...patterns }: Patterns & { readonly version: string },
  resources: AsyncDisposableStack,
): Promise<Release> {
  const source = await openModuleSource(root, resources)
  if (source.entries.length === 0) throw new CommandError(`${root} has no files`)
  const selection = await selectFiles(source, patterns, version)
  const reasons = new Map(source.entries.map(({ path }) => [path, selection.reasonToLeaveOut(path)]))
  const chosen = selection.entries.filter(({ path }) => reasons.get(path) === undefined)
  const { files, errors } = layOut(chosen)
  const omitted = [...reasons.keys()].filter((path) => reasons.get(path) !== undefined)
  const findings = await checkModule(files, {
    // Excluding a file that git would leave out anyway confirms that the module works without it.
    leftOut: omitted.filter((path) => !(reasons.get(path) === REASONS.excluded && selection.reasonOfGit(path))),
    unversioned: omitted.filter((path) => reasons.get(path) === selection.reasonOfGit(path)),
  })
  const known = [...reasons.keys(), ...selection.absent]
  const unmatched = (option: keyof Patterns): string[] =>
    patterns[option]
      .filter((pattern) => !pattern.startsWith('!') && !known.some(patternMatcher([pattern])))
      .map((pattern) => `--${option} ${pattern} matches no file. Patterns are relative to the module.`)
  return {
    files,
    leftOut: summarize(reasons),
    errors: [
      ...errors,
      ...selection.errors,
      ...(await checkBeginnings(files)),
      ...unmatched('include'),
      ...findings.errors,
    ],
    warnings: [...source.warnings, ...selection.warnings, ...unmatched('exclude'), ...findings.warnings],
  }
}

/** Replaces links with their targets, as the mirror would. */
function layOut(entries: readonly ModuleEntry[]): { files: Map<string, ReleaseContent>; errors: string[] } {
  const usable = entries.filter((entry) => entry.kind !== 'other')
  const layout = usable.length > 0 ? layOutTree(usable, { limits: LIMITS, singleFolder: false }) : undefined
  const files = new Map<string, ReleaseContent>()
  if (findEnclosingPath([...(layout?.files.keys() ?? [])]) !== '') {
    files.set(TOP_MARKER, { size: 0, executable: false, read: () => Readable.from([]) })
  }
  for (const [path, { content: read, ...file }] of layout?.files ?? []) files.set(path, { ...file, read })
  const errors = [
    ...entries.flatMap((each) => (each.kind === 'other' ? `${each.path} ${each.reason}. Fix or --exclude it.` : [])),
    ...(layout?.notes ?? []).map(
      (note) => `The module is incomplete: ${note}. Replace the link with a copy, or --exclude it.`,
    ),
  ]
  return { files, errors }
}

/** By default, CI systems check out the pointers of Git LFS, and Git for Windows converts line endings. */
async function checkBeginnings(files: ReadonlyMap<string, ReleaseContent>): Promise<string[]> {
  const errors: string[] = []
  for (const [path, { size, executable, read }] of files) {
    const beginning = (await firstPiece(read())).toString()
    const isPointer = size < MAX_POINTER_BYTES && parseLfsPointer(beginning) !== undefined
    if (isPointer) errors.push(`${path} is only a Git LFS pointer. Run git lfs pull.`)
    if ((executable ? /^#!.*\r\n/ : /^#!.*\b(?:ba)?sh\b.*\r\n/).test(beginning)) {
      errors.push(
        `${path} has CRLF line endings, so it does not run on Linux. Convert it, or clone with -c core.autocrlf=false.`,
      )
    }
  }
  return errors
}

/** Names a directory instead of its files if all are left out for one reason. */
function summarize(reasons: ReadonlyMap<string, string | undefined>): LeftOut[] {
  const shared = new Map<string, string | undefined>()
  for (const [path, reason] of reasons) {
    for (const each of withDirectories(path))
      shared.set(each, shared.has(each) && shared.get(each) !== reason ? undefined : reason)
  }
  const leftOut = new Map<string, LeftOut>()
  for (const [file, reason] of reasons) {
    if (reason === undefined) continue
    const path = withDirectories(file).find((each) => shared.get(each) === reason) ?? file
    leftOut.set(path, { path, reason, isRoutine: reason === REASONS.working })
  }
  return [...leftOut.values()]
}
