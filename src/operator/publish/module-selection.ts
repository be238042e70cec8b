import { readFile } from 'node:fs/promises'
import { join, posix, relative, sep } from 'node:path'
import { Readable } from 'node:stream'
import { buffer, text } from 'node:stream/consumers'
import { readTextFile } from '../../base/files/text-file.ts'
import { ConfinedLocalDirectory } from '../../command-line/local-directory.ts'
import { hasGitAndRepository, type LocalCheckout } from '../../command-line/local-git.ts'
import { decodeTextFile } from '../../command-line/text-files.ts'
import { mayHoldSecrets } from '../../terraform/module-archive/local-secrets.ts'
import { isStateOrToolFile } from '../../terraform/protocol/release-files.ts'
import { type GitCheckoutStatus, readGitCheckoutStatus } from './git-checkout.ts'
import { createGitignoreMatcher, createTerraformignoreMatcher, type FilePathMatcher } from './ignore-rules.ts'
import type { LocalModuleFileEntry, ModuleDirectoryOrArchive } from './module-source.ts'
import type { ModuleVersionToPublish } from './module-tags.ts'
import { wrapFileReadError } from './release.ts'

/** `--include` and `--exclude`, in the syntax of `.gitignore`. */
export interface PublishFilePatterns {
  readonly include: readonly string[]
  readonly exclude: readonly string[]
}

export interface ModulePublishOptions extends PublishFilePatterns, ModuleVersionToPublish {
  readonly strict: boolean
}

/** Why a file is left out, as the user reads it. */
export const PUBLISH_EXCLUSION_REASONS = {
  working: 'state or working file',
  excluded: '--exclude',
  terraformignore: '.terraformignore',
  secret: 'may hold secrets or local settings',
  ignored: 'ignored by git',
  untracked: 'not tracked by git',
} as const

const DELIBERATE_REASONS = new Set<string | undefined>([
  PUBLISH_EXCLUSION_REASONS.working,
  PUBLISH_EXCLUSION_REASONS.excluded,
  PUBLISH_EXCLUSION_REASONS.terraformignore,
])

/** Decides which files of a source are published. */
export interface ModuleFileSelection {
  /** Undefined for a path that is published. */
  reasonToLeaveOut(path: string): string | undefined
  /** Like `reasonToLeaveOut`, but considers only git. */
  gitReasonToLeaveOut(path: string): string | undefined
  /** True if a path is left out whatever git knows about it. */
  isLeftOutOnPurpose(path: string): boolean
  /** The source's directory, if git tracks files in it. */
  readonly checkout: LocalCheckout | undefined
  /** The entries of the source, with the links, executable files and line endings that git has. */
  readonly entries: readonly LocalModuleFileEntry[]
  /** The tracked paths that are not checked out. */
  readonly absent: readonly string[]
  readonly errors: readonly string[]
  /** Errors with `--strict`, and otherwise warnings. */
  readonly strictErrors: readonly string[]
  readonly warnings: readonly string[]
}

/** The git status of a source's files. */
interface GitView {
  readonly isTracked: FilePathMatcher
  /** The tracked files that nobody has changed or deleted. */
  readonly expected?: readonly string[]
  readonly checkout?: GitCheckoutStatus
  readonly location?: LocalCheckout
  /** Messages about checks that git could not perform. */
  readonly errors?: readonly string[]
  readonly strictErrors?: readonly string[]
  readonly reasonToLeaveOut: ModuleFileSelection['reasonToLeaveOut']
  readonly warnings: readonly string[]
}

const MAX_NAMED = 10

/**
 * Reads the ignore files of a source, and queries git about a directory.
 * @throws CommandError
 */
export async function selectFilesToPublish(
  source: ModuleDirectoryOrArchive,
  { include, exclude }: PublishFilePatterns,
): Promise<ModuleFileSelection> {
  const [[, rules = ''] = []] = await readTexts(source, (path) => path === '.terraformignore')
  const isInTerraformignore = createTerraformignoreMatcher(rules)
  const git = await queryGit(source)
  const isIncluded = createPublishFileMatcher(include)
  const isExcluded = createPublishFileMatcher(exclude)
  // Including a directory does not include the secrets in it.
  const isNamed = createPublishFileMatcher(
    include.map((each) => posix.basename(each)).filter((name) => /\w/.test(name)),
  )
  const reasonToLeaveOut = (path: string): string | undefined => {
    if (path.split('/').some(isStateOrToolFile)) return PUBLISH_EXCLUSION_REASONS.working
    if (isExcluded(path)) return PUBLISH_EXCLUSION_REASONS.excluded
    const secret = mayHoldSecrets(path) && !git.isTracked(path) ? PUBLISH_EXCLUSION_REASONS.secret : undefined
    if (isIncluded(path)) return isNamed(posix.basename(path)) ? undefined : secret
    if (isInTerraformignore(path)) return PUBLISH_EXCLUSION_REASONS.terraformignore
    return secret ?? git.reasonToLeaveOut(path)
  }
  const paths = source.entries.map(({ path }) => path)
  const secrets = paths.filter(
    (path) => mayHoldSecrets(path) && !isIncluded(path) && reasonToLeaveOut(path) === undefined,
  )
  const present = new Set(paths.map((path) => path.normalize()))
  const published = (some: readonly string[] = []) => some.filter((path) => reasonToLeaveOut(path) === undefined)
  const absent = (git.expected ?? []).filter((path) => !present.has(path.normalize()))
  const unnamed = (some?: readonly string[]) =>
    published(some).filter((path) => !(isIncluded(path) && isNamed(posix.basename(path))))
  return {
    reasonToLeaveOut,
    gitReasonToLeaveOut: git.reasonToLeaveOut,
    isLeftOutOnPurpose: (path) => DELIBERATE_REASONS.has(reasonToLeaveOut(path)),
    checkout: git.location,
    entries: git.checkout ? await restoreGitAttributes(git.checkout, source.entries) : source.entries,
    absent,
    errors: [
      ...(git.errors ?? []),
      ...formatPathListMessage(
        'Git stores these files through a filter such as git-crypt, so they may be decrypted secrets (--exclude them, or --include them by name)',
        unnamed(git.checkout?.filtered),
      ),
      ...formatPathListMessage(
        'Git hides local changes to these files (--assume-unchanged or --skip-worktree), so they may hold secrets (publish a fresh clone, or --include them by name)',
        unnamed(git.checkout?.overlooked).filter((path) => present.has(path.normalize())),
      ),
      ...formatPathListMessage(
        'These files have merge conflicts (resolve them, then run git add)',
        published(git.checkout?.conflicted),
      ),
    ],
    strictErrors: git.strictErrors ?? [],
    warnings: [
      ...git.warnings,
      ...formatPathListMessage('Git tracks these files, which may hold secrets (see --exclude)', secrets),
    ],
  }
}

/** Matches what these arguments of `--include` or `--exclude` name. */
export function createPublishFileMatcher(patterns: readonly string[]): FilePathMatcher {
  return createGitignoreMatcher([
    ['', patterns.map((pattern) => pattern.replace(/^\.\/|^\.$/, '/').replace(/^\/$/, '*')).join('\n')],
  ])
}

/**
 * Restores links, modes and line endings. Without `core.symlinks`, git writes a link as a file that contains its
 * target. Without `core.fileMode`, modes are lost.
 */
async function restoreGitAttributes(
  checkout: GitCheckoutStatus,
  entries: readonly LocalModuleFileEntry[],
): Promise<LocalModuleFileEntry[]> {
  const executables = new Set(checkout.executables)
  const links = new Set(checkout.links)
  const converted = new Set(checkout.converted)
  for (const path of checkout.changed) links.delete(path)
  return await Array.fromAsync(entries, async (entry): Promise<LocalModuleFileEntry> => {
    const { path } = entry
    if (entry.kind !== 'file') return entry
    if (links.has(path)) return { kind: 'link', path, target: await text(entry.content()), from: 'folder' }
    const file = { ...entry, executable: entry.executable || executables.has(path) }
    if (!converted.has(path)) return file
    // Clients keep CRLF in heredocs and templates, where it breaks scripts and changes user data.
    const bytes = Buffer.from((await buffer(entry.content())).toString('latin1').replaceAll('\r\n', '\n'), 'latin1')
    return { ...file, size: bytes.length, content: () => Readable.from([bytes]) }
  })
}

async function queryGit(source: ModuleDirectoryOrArchive): Promise<GitView> {
  if (source.directory === undefined) return await viewOfArchive(source)
  const local = new ConfinedLocalDirectory(source.directory)
  const byIgnoreFiles = async (...warnings: string[]): Promise<GitView> => {
    const isIgnored = await readGitignores(source, local)
    return {
      isTracked: () => false,
      reasonToLeaveOut: (path) => (isIgnored(path) ? PUBLISH_EXCLUSION_REASONS.ignored : undefined),
      warnings,
    }
  }
  if (local.workTree === undefined) return await byIgnoreFiles()
  const consequence = 'so only .gitignore decides what is left out'
  const location = { cwd: local.top, workTree: local.workTree }
  const checkout = await readGitCheckoutStatus(location).catch((error: Error) => error)
  if (checkout instanceof Error) {
    const problem = (await hasGitAndRepository(local.workTree))
      ? { errors: [`Git cannot read the checkout (fix that, or publish a fresh clone): ${checkout.message}`] }
      : { strictErrors: [`Git cannot list the files, ${consequence}: ${checkout.message}`] }
    return { ...(await byIgnoreFiles()), ...problem }
  }
  if (checkout.tracked.length === 0) return await byIgnoreFiles(`Git tracks no file in this directory, ${consequence}.`)
  return { ...viewOfCheckout(checkout), checkout, location }
}

function viewOfCheckout({ tracked, untracked, changed }: GitCheckoutStatus): GitView {
  // macOS may spell a name with other code points than git does.
  const trackedPaths = new Set(tracked.flatMap((path) => listPathPrefixes(path.normalize())))
  const untrackedPaths = new Set(untracked.map((path) => path.normalize()))
  const changedPaths = new Set(changed)
  const isTracked: FilePathMatcher = (path) => trackedPaths.has(path.normalize())
  const isUntracked: FilePathMatcher = (path) =>
    listPathPrefixes(path.normalize()).some((each) => untrackedPaths.has(each))
  return {
    isTracked,
    expected: tracked.filter((path) => !changedPaths.has(path)),
    reasonToLeaveOut(path) {
      if (isTracked(path)) return undefined
      return isUntracked(path) ? PUBLISH_EXCLUSION_REASONS.untracked : PUBLISH_EXCLUSION_REASONS.ignored
    },
    warnings: formatPathListMessage('These files were changed or deleted since the last commit', changed),
  }
}

/** Whoever packed an archive chose its files. An ignored file in it may be a build output, or tracked anyway. */
async function viewOfArchive(source: ModuleDirectoryOrArchive): Promise<GitView> {
  const isIgnored = await readGitignores(source, undefined)
  const ignored = source.entries
    .map(({ path }) => path)
    .filter((path) => isIgnored(path) && !mayHoldSecrets(path) && !path.split('/').some(isStateOrToolFile))
  const warnings = formatPathListMessage('The archive has files that its .gitignore lists (see --exclude)', ignored)
  return { isTracked: () => false, reasonToLeaveOut: () => undefined, warnings }
}

/**
 * The source's own rules, plus those of the enclosing repository unless they ignore the whole source as a build output.
 */
async function readGitignores(
  source: ModuleDirectoryOrArchive,
  local: ConfinedLocalDirectory | undefined,
): Promise<FilePathMatcher> {
  const own = await readTexts(source, (path) => posix.basename(path) === '.gitignore')
  const below = (prefix: string) =>
    own.map(([path, text]) => [prefix + path.replace(/\.gitignore$/, ''), text] as const)
  if (local?.workTree === undefined) return createGitignoreMatcher(below(''))
  const { workTree, top } = local
  const prefix = top === workTree ? '' : `${relative(workTree, top).replaceAll(sep, '/')}/`
  const read = (path: string) => readTextFile(join(workTree, path)).catch(() => '')
  const outer: [string, string][] = [['', await read('.git/info/exclude')]]
  for (const directory of ['', ...listPathPrefixes(prefix)].filter((each) => each !== prefix)) {
    outer.push([directory, await read(`${directory}.gitignore`)])
  }
  const isBuildOutput = createGitignoreMatcher(outer)(`${prefix}main.tf`)
  const matches = createGitignoreMatcher([...(isBuildOutput ? [] : outer), ...below(prefix)])
  return (path) => matches(prefix + path)
}

async function readTexts(
  { entries, directory }: ModuleDirectoryOrArchive,
  shouldRead: FilePathMatcher,
): Promise<[string, string][]> {
  const texts: [string, string][] = []
  for (const entry of entries.filter(({ path }) => shouldRead(path))) {
    const { path } = entry
    const bytes = entry.kind === 'file' ? buffer(entry.content()) : directory && readFile(join(directory, path))
    if (bytes) texts.push([path, decodeTextFile(await wrapFileReadError(path, bytes), path)])
  }
  return texts
}

/** `a/`, `a/b/` and `a/b/c` for `a/b/c`. */
export function listPathPrefixes(path: string): string[] {
  return [...path.matchAll(/[^/]+\/?/g)].map((match) => path.slice(0, match.index + match[0].length))
}

/** An option that matches exactly this path, quoted for a shell. */
export function formatPathOption(option: '--include' | '--exclude', path: string): string {
  return `${option} '/${path.replaceAll(/[\\*?[\]]| $/g, '\\$&').replaceAll("'", "'\\''")}'`
}

/** One sentence, or none if there are no paths. */
export function formatPathListMessage(subject: string, paths: readonly string[]): string[] {
  const more = paths.length > MAX_NAMED ? `, and ${paths.length - MAX_NAMED} more` : ''
  return paths.length === 0 ? [] : [`${subject}: ${paths.slice(0, MAX_NAMED).join(', ')}${more}.`]
}
