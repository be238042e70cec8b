import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtempDisposable, readdir, readFile, realpath, stat, symlink, writeFile } from 'node:fs/promises'
import { devNull, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'

export interface LocalGitContext {
  readonly cwd: string
  readonly env?: NodeJS.ProcessEnv
  /** True for the stand-in of a partial clone, which has no remote to fetch the missing objects from. */
  readonly mayLackObjects?: boolean
}

/** A directory, and the top of the work tree that it is in. */
export interface LocalCheckout {
  readonly cwd: string
  readonly workTree: string
}

const TIMEOUT_MS = 120_000
const MAX_OUTPUT_BYTES = 200_000_000
/** The settings for how a repository stores its files, as `git config -z` lists them. None names a program. */
const STORAGE_SETTING =
  /^(core|extensions)\.(repositoryformatversion|objectformat|refstorage|symlinks|filemode|autocrlf|eol|ignorecase|precomposeunicode)(?:\n(\w*))?$/

/**
 * Runs git in the user's checkout, and returns its output.
 * @throws Error with git's reason. Its `cause` has the exit code as `code`.
 */
export async function runLocalGit(
  { cwd, env: added }: LocalGitContext,
  args: readonly string[],
  input = '',
): Promise<string> {
  // Git sets these for its hooks. They would make it treat `cwd` as the top of the repository.
  const { GIT_DIR, GIT_WORK_TREE, GIT_INDEX_FILE, ...env } = process.env
  try {
    const options = { cwd, env: { ...env, ...added }, timeout: TIMEOUT_MS, maxBuffer: MAX_OUTPUT_BYTES }
    const running = promisify(execFile)('git', args, options)
    // If git ends early, its own error says why.
    running.child.stdin?.on('error', () => undefined).end(input)
    return (await running).stdout
  } catch (cause) {
    const { code, stderr, message } = cause as NodeJS.ErrnoException & { stderr?: string }
    const reason = code === 'ENOENT' ? 'git is not installed' : (stderr || message).trim().replaceAll(/\s+/g, ' ')
    throw new Error(reason, { cause })
  }
}

/**
 * Calls `read` with what git needs to read the checkout around `cwd`, whoever owns it. Git rejects another user's
 * checkout, as in a container job, because its configuration can run programs. `read` is then called again, for a
 * stand-in. It must not begin with `git diff`, which hides that rejection, or let git run in a submodule.
 * @throws Error if git fails
 */
export async function readCheckout<T>(
  { cwd, workTree }: LocalCheckout,
  read: (context: LocalGitContext) => Promise<T>,
): Promise<T> {
  try {
    return await read({ cwd })
  } catch (error) {
    if (!(error as Error).message.includes('safe.directory')) throw error
  }
  await using temporary = await mkdtempDisposable(join(tmpdir(), 'terramirror-git-'))
  const { directory, mayLackObjects } = await createStandIn(await findGitDirectory(workTree), temporary.path)
  return await read({ cwd, env: { GIT_DIR: directory, GIT_WORK_TREE: resolve(workTree) }, mayLackObjects })
}

/** False without git, and if `.git` leads to no repository, as in a linked work tree that was mounted alone. */
export async function hasGitAndRepository(workTree: string): Promise<boolean> {
  const isMissing = await stat(join(await findGitDirectory(workTree), 'HEAD')).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code !== 'EACCES',
  )
  // Without its developer tools, macOS has a `git` that only fails. A damaged configuration must not look like that.
  const env = { GIT_DIR: devNull, GIT_CONFIG_GLOBAL: devNull, GIT_CONFIG_NOSYSTEM: '1' }
  return !isMissing && (await runLocalGit({ cwd: workTree, env }, ['version']).catch(() => '')) !== ''
}

async function findGitDirectory(workTree: string): Promise<string> {
  const [, linked = '.git'] = /^gitdir: (.*)/.exec(await readOptionalFile(join(workTree, '.git'))) ?? []
  // Git resolves `..` from the real path.
  return resolve(await realpath(workTree), linked)
}

/**
 * Fills `empty` with a repository that has the commits, refs, index and ignore rules of the git directory `own`, but
 * neither its hooks nor the rest of its configuration. Returns its git directory.
 */
async function createStandIn(own: string, empty: string): Promise<{ directory: string; mayLackObjects: boolean }> {
  // A linked work tree has its own index and HEAD, but shares the other files with the main one.
  const common = resolve(own, (await readOptionalFile(join(own, 'commondir'))).trimEnd())
  const config = await readOptionalFile(join(common, 'config'))
  const settings = await runLocalGit({ cwd: empty }, ['config', '--file', '-', '--no-includes', '--list', '-z'], config)
  const kept = settings.split('\0').flatMap((setting) => {
    const [, section, name, value = 'true'] = STORAGE_SETTING.exec(setting) ?? []
    return name === undefined ? [] : `[${section}]\n${name} = ${value}\n`
  })
  await writeFile(join(empty, 'config'), kept.join(''))
  for (const directory of ['objects/info', 'info']) await mkdir(join(empty, directory), { recursive: true })
  await writeFile(join(empty, 'objects/info/alternates'), join(common, 'objects'))
  for (const file of ['info/exclude', 'info/attributes'])
    await writeFile(join(empty, file), await readOptionalFile(join(common, file)))
  await shareRefsAndIndex(common, empty)
  const mayLackObjects = /^(?:remote\..*\.promisor|extensions\.partialclone)$/m.test(settings.replaceAll('\0', '\n'))
  if (own === common) return { directory: empty, mayLackObjects }
  const linked = join(empty, 'worktrees/own')
  await mkdir(linked, { recursive: true })
  await writeFile(join(linked, 'commondir'), '../..')
  await shareRefsAndIndex(own, linked)
  return { directory: linked, mayLackObjects }
}

/** Files are copied, because `git diff` rewrites the index. Its time tells git which files it must read again. */
async function shareRefsAndIndex(from: string, to: string): Promise<void> {
  for (const name of await readdir(from)) {
    const [source, target] = [join(from, name), join(to, name)]
    if (name === 'refs' || name === 'reftable') await symlink(source, target, 'junction')
    else if (/^(?:HEAD|packed-refs|shallow|index|sharedindex\.\w+)$/.test(name) && (await stat(source)).isFile())
      await cp(source, target, { dereference: true, preserveTimestamps: true })
  }
}

/** Empty unless it is a readable, regular file. Reading a pipe might never end. */
async function readOptionalFile(path: string): Promise<string> {
  try {
    return (await stat(path)).isFile() ? await readFile(path, 'utf8') : ''
  } catch {
    return ''
  }
}
