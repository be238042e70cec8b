import { execFile } from 'node:child_process'
import { mkdir, mkdtempDisposable, readFile, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'

export interface LocalGitContext {
  readonly cwd: string
  readonly env?: NodeJS.ProcessEnv
}

const TIMEOUT_MS = 120_000
const MAX_OUTPUT_BYTES = 200_000_000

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

/** Git rejects another user's checkout, as in a container job, because its configuration can run programs. */
export function isUntrustedCheckoutError(error: Error): boolean {
  return error.message.includes('safe.directory')
}

/**
 * Calls `read` with the variables of an empty repository that has the checkout's files, index and ignore rules, but
 * neither its configuration nor its commits.
 * @throws Error if git fails
 */
export async function withUntrustedCheckout<T>(
  workTree: string,
  read: (env: NodeJS.ProcessEnv) => Promise<T>,
): Promise<T> {
  await using empty = await mkdtempDisposable(join(tmpdir(), 'terramirror-git-'))
  const cwd = empty.path
  const own = (await runLocalGit({ cwd }, ['rev-parse', '--resolve-git-dir', resolve(workTree, '.git')])).trimEnd()
  // A linked work tree has its own index, but shares the other files with the main one.
  const common = resolve(own, (await readOptionalFile(join(own, 'commondir'))).trimEnd())
  // An index does not name its hash function, and git silently misreads it with the wrong one.
  const isSha256 = /^\s*objectformat\s*=\s*sha256/im.test(await readOptionalFile(join(common, 'config')))
  await runLocalGit({ cwd, env: { GIT_DEFAULT_HASH: isSha256 ? 'sha256' : 'sha1' } }, ['init', '--bare', '--template='])
  await mkdir(join(cwd, 'info'))
  await writeFile(join(cwd, 'info/exclude'), await readOptionalFile(join(common, 'info/exclude')))
  return await read({ GIT_DIR: cwd, GIT_WORK_TREE: resolve(workTree), GIT_INDEX_FILE: join(own, 'index') })
}

/** Empty unless it is a readable, regular file. Reading a pipe might never end. */
async function readOptionalFile(path: string): Promise<string> {
  try {
    return (await stat(path)).isFile() ? await readFile(path, 'utf8') : ''
  } catch {
    return ''
  }
}
