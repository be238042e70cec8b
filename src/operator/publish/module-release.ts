import { Readable } from 'node:stream'
import { hasErrorCode } from '../../base/errors.ts'
import { readFirstChunk } from '../../base/files/first-chunk.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { listDivertedCallErrors } from '../../terraform/hcl/linked-calls.ts'
import { isTfOrTofuFile, validateModuleCode } from '../../terraform/hcl/module-check.ts'
import { getSourceTreeParentPath, joinSourceTreePath } from '../../terraform/hcl/source-tree.ts'
import { resolveModuleTreeLinks } from '../../terraform/module-archive/tree-links.ts'
import { MAX_LFS_POINTER_BYTES, parseLfsPointer } from '../../terraform/protocol/git-lfs.ts'
import { findModuleWrapperDirectory } from '../../terraform/protocol/release-files.ts'
import { findFilesReferencedByModule } from './file-references.ts'
import {
  createPublishFileMatcher,
  formatPathListMessage,
  formatPathOption,
  listPathPrefixes,
  type ModuleFileSelection,
  type ModulePublishOptions,
  PUBLISH_EXCLUSION_REASONS,
  type PublishFilePatterns,
  selectFilesToPublish,
} from './module-selection.ts'
import {
  type LocalModuleFileEntry,
  openModuleDirectoryOrArchive,
  PUBLISH_COMMAND_UNPACK_LIMITS,
} from './module-source.ts'
import {
  type FileToPublish,
  type PathExcludedFromPublish,
  type ReleaseToPublish,
  wrapFileReadError,
} from './release.ts'
import { checkAgainstGitTag } from './tag-check.ts'

/** Every version of the mirror strips a directory that encloses all files. This file, next to it, prevents that. */
const TOP_MARKER = '.terramirror-keep'

const UNVERSIONED =
  'is left out, because git ignores it or does not track it. Add it with git add or --include. If clients do not need it, pass --exclude.'
const ABSENT = 'is not checked out. Run git submodule update --init or git sparse-checkout disable, or pass --exclude.'

/**
 * Selects and checks the files of a module's directory or archive. They can be read until `resources` is disposed of.
 * @throws CommandError
 */
export async function prepareModuleUpload(
  [path = '', ...others]: readonly string[],
  options: ModulePublishOptions,
  resources: AsyncDisposableStack,
): Promise<ReleaseToPublish> {
  if (others.length > 0) throw cliUsageError('a module is one directory or one archive')
  try {
    return await readRelease(path, options, resources)
  } catch (error) {
    if (hasErrorCode(error, 'MODULE_INVALID')) throw cliUsageError(`${path}: ${error.fields.reason}`)
    if (error instanceof Error && 'syscall' in error) return await wrapFileReadError(path, Promise.reject(error))
    throw error
  }
}

async function readRelease(
  root: string,
  options: ModulePublishOptions,
  resources: AsyncDisposableStack,
): Promise<ReleaseToPublish> {
  const source = await openModuleDirectoryOrArchive(root, resources)
  if (source.entries.length === 0) throw new CommandError(`${root} has no files`)
  const selection = await selectFilesToPublish(source, options)
  const reasons = new Map(source.entries.map(({ path }) => [path, selection.reasonToLeaveOut(path)]))
  const chosen = selection.entries.filter(({ path }) => reasons.get(path) === undefined)
  const isAbsent = (path: string) => listPathPrefixes(`${path}/`).some((each) => selection.absent.includes(each))
  const dangling = chosen.filter(
    (each) => each.kind === 'link' && isAbsent(joinSourceTreePath(getSourceTreeParentPath(each.path), each.target)),
  )
  const { files, errors } = await layOut(chosen.filter((each) => !dangling.includes(each)))
  const absent = [
    ...selection.absent.filter((path) => selection.reasonToLeaveOut(path) === undefined),
    // The target of such a link may be a directory.
    ...dangling.map(({ path }) => (isTfOrTofuFile(path) ? path : `${path}/`)),
  ]
  const findings = await checkFiles(files, { selection, reasons, absent })
  const tag = await checkAgainstGitTag(selection, options)
  const leftOut = summarize(reasons)
  const strictErrors = [
    ...selection.strictErrors,
    ...tag.strictErrors,
    ...findings.strictErrors,
    ...reportUndecidedFiles(leftOut, findings.used, options.strict),
  ]
  const existing = [...reasons.keys(), ...selection.absent]
  // --exclude also confirms that a file of the tag was deleted.
  const known = { include: existing, exclude: [...existing, ...tag.paths] }
  const unmatched = (option: keyof PublishFilePatterns): string[] =>
    options[option]
      .filter((pattern) => !pattern.startsWith('!') && !known[option].some(createPublishFileMatcher([pattern])))
      .map((pattern) => `--${option} ${pattern} matches no file. Patterns are relative to the module.`)
  return {
    files,
    leftOut,
    errors: [
      ...errors,
      ...selection.errors,
      ...tag.errors,
      ...unmatched('include'),
      ...findings.errors,
      ...(options.strict ? strictErrors : []),
    ],
    warnings: [
      ...source.warnings,
      ...selection.warnings,
      ...tag.warnings,
      ...unmatched('exclude'),
      ...findings.warnings,
      ...(options.strict ? [] : strictErrors),
    ],
  }
}

/** A file that is left out or damaged is an error if the module may use it. */
async function checkFiles(
  files: ReleaseToPublish['files'],
  {
    selection,
    reasons,
    absent,
  }: { selection: ModuleFileSelection; reasons: ReadonlyMap<string, string | undefined>; absent: readonly string[] },
) {
  const leftOut = [...reasons.keys()].filter((path) => reasons.get(path) !== undefined)
  const missing = [...leftOut.map((path) => path.replace(/\/$/, '')), ...absent]
  const module = await validateModuleCode(files, { leftOut: missing })
  const faults = new Map([...absent.map((path) => [path, ABSENT] as const), ...(await findLfsPointersAndCrlf(files))])
  const damaged = new Set(faults.keys())
  const uses = await findFilesReferencedByModule(await module.listTexts(), { files, missing, damaged })
  const mentioned: string[] = []
  for (const path of leftOut) {
    const gitReason = selection.gitReasonToLeaveOut(path)
    // Excluding a file that git would leave out anyway confirms that the module works without it.
    const isConfirmed = reasons.get(path) === PUBLISH_EXCLUSION_REASONS.excluded && gitReason !== undefined
    if (reasons.get(path) === gitReason) faults.set(path, UNVERSIONED)
    else if (uses.get(path)?.isNeeded && !isConfirmed) faults.set(path, 'is left out. Add it with --include.')
    else if (uses.has(path) && reasons.get(path) === PUBLISH_EXCLUSION_REASONS.terraformignore) mentioned.push(path)
  }
  const hasRoot = [...files.keys()].some((path) => isTfOrTofuFile(path) && !path.includes('/'))
  const findReferrer = (path: string): string | undefined => {
    if (module.isLibraryFile(path)) return 'OpenTofu'
    const isConfiguration = path.endsWith('/')
      ? module.isCallable(path.slice(0, -1), !hasRoot && damaged.has(path))
      : isTfOrTofuFile(path) && module.isCallable(getSourceTreeParentPath(path), damaged.has(path))
    return isConfiguration ? 'Terraform' : uses.get(path)?.location
  }
  const errors = [...module.errors]
  const strictErrors: string[] = []
  for (const [fault, all] of Map.groupBy(faults.keys(), (path) => faults.get(path))) {
    for (const [referrer, [path, ...more]] of Map.groupBy(all, findReferrer)) {
      const others = formatPathListMessage('The same applies to', more)
      if (referrer !== undefined) errors.push([`${referrer} may use ${path}, which ${fault}`, ...others].join(' '))
      else if (fault !== UNVERSIONED) strictErrors.push([`${path} ${fault}`, ...others].join(' '))
    }
  }
  const used = new Set([...faults.keys()].filter(findReferrer).flatMap(listPathPrefixes))
  const warnings = [...Map.groupBy(mentioned, (path) => uses.get(path)?.location)].flatMap(([location, paths]) =>
    formatPathListMessage(`${location} may use files that .terraformignore leaves out (see --include)`, paths),
  )
  return { errors, strictErrors, used, warnings: [...module.warnings, ...warnings] }
}

/** Reports files that are left out without an explicit decision. Never suggests publishing a secret. */
function reportUndecidedFiles(
  leftOut: readonly PathExcludedFromPublish[],
  used: ReadonlySet<string>,
  strict: boolean,
): string[] {
  const having = (...some: string[]) => leftOut.filter(({ reason }) => some.includes(reason)).map(({ path }) => path)
  const unversioned = having(PUBLISH_EXCLUSION_REASONS.ignored, PUBLISH_EXCLUSION_REASONS.untracked)
  if (!strict)
    return formatPathListMessage(
      'These files are not in git, so they are left out (see --include and --exclude)',
      unversioned,
    )
  const all = [...unversioned.filter((path) => !used.has(path)), ...having(PUBLISH_EXCLUSION_REASONS.secret)]
  const offer = (text: string, option: '--include' | '--exclude', paths: readonly string[]) =>
    paths.length === 0 ? [] : [`${text}, add:\n  ${paths.map((path) => formatPathOption(option, path)).join(' ')}`]
  return [
    ...offer(
      'To publish the files that the module may use',
      '--include',
      unversioned.filter((path) => used.has(path)),
    ),
    ...offer('With --strict, each ignored or untracked file needs a decision. To leave files out', '--exclude', all),
    ...offer(
      'To publish those files instead',
      '--include',
      unversioned.filter((path) => !used.has(path)),
    ),
  ]
}

/** Replaces links with their targets, as the mirror would. */
async function layOut(
  entries: readonly LocalModuleFileEntry[],
): Promise<{ files: Map<string, FileToPublish>; errors: string[] }> {
  const usable = entries.filter((entry) => entry.kind !== 'other')
  const layout =
    usable.length > 0
      ? resolveModuleTreeLinks(usable, { limits: PUBLISH_COMMAND_UNPACK_LIMITS, stripTopDirectory: false })
      : undefined
  const files = new Map<string, FileToPublish>()
  if (findModuleWrapperDirectory([...(layout?.files.keys() ?? [])]) !== '') {
    files.set(TOP_MARKER, { size: 0, executable: false, read: () => Readable.from([]) })
  }
  for (const [path, { content: read, ...file }] of layout?.files ?? []) files.set(path, { ...file, read })
  const errors = [
    ...entries.flatMap((each) => (each.kind === 'other' ? `${each.path} ${each.reason}. Fix or --exclude it.` : [])),
    ...(layout?.notes ?? []).map(
      (note) => `The module is incomplete: ${note}. Replace the link with a copy, or --exclude it.`,
    ),
    ...(await listDivertedCallErrors({ files, directoryLinks: layout?.directoryLinks })),
  ]
  return { files, errors }
}

/** By default, CI systems check out the pointers of Git LFS, and Git for Windows converts line endings. */
async function findLfsPointersAndCrlf(files: ReadonlyMap<string, FileToPublish>): Promise<Map<string, string>> {
  const faults = new Map<string, string>()
  for (const [path, { size, executable, read }] of files) {
    const beginning = (await readFirstChunk(read())).toString()
    const isPointer = size < MAX_LFS_POINTER_BYTES && parseLfsPointer(beginning) !== undefined
    if (isPointer) faults.set(path, 'is only a Git LFS pointer. Run git lfs pull.')
    if ((executable ? /^#!.*\r\n/ : /^#!.*\b(?:ba)?sh\b.*\r\n/).test(beginning)) {
      faults.set(
        path,
        'has CRLF line endings, so it does not run on Linux. Convert it, or clone with -c core.autocrlf=false.',
      )
    }
  }
  return faults
}

/** Names a directory instead of its files if all are left out for one reason. */
function summarize(reasons: ReadonlyMap<string, string | undefined>): PathExcludedFromPublish[] {
  const shared = new Map<string, string | undefined>()
  for (const [path, reason] of reasons) {
    for (const each of listPathPrefixes(path))
      shared.set(each, shared.has(each) && shared.get(each) !== reason ? undefined : reason)
  }
  const leftOut = new Map<string, PathExcludedFromPublish>()
  for (const [file, reason] of reasons) {
    if (reason === undefined) continue
    const path = listPathPrefixes(file).find((each) => shared.get(each) === reason) ?? file
    leftOut.set(path, { path, reason, isRoutine: reason === PUBLISH_EXCLUSION_REASONS.working })
  }
  return [...leftOut.values()]
}
