import { startGitProcess } from './git-process.ts'
import type { GitCwdAndEnv, GitEnvironment } from './launcher/messages.ts'

export type { GitEnvironment } from './launcher/messages.ts'

export class GitFailed extends Error {
  override readonly name = 'GitFailed'
  readonly stderr: string

  constructor(stderr: string) {
    super(`git failed: ${stderr}`)
    this.stderr = stderr
  }
}

const MAX_OUTPUT = 64 * 1024 * 1024

/** Where and how a command runs. */
export interface GitCommandOptions extends GitCwdAndEnv {
  /** Kills git and the processes that it started. */
  readonly signal: AbortSignal
  /** Standard input. */
  readonly input?: string
  /** Gets the end of what a successful command wrote to standard error. */
  readonly onStderr?: (stderr: string) => void
}

/**
 * The context for a command in a bare repository. Git 3 uses a bare repository only if `GIT_DIR` names it, and then
 * searches no parent directory.
 */
export function getBareRepositoryCwdAndEnv(gitDir: string, env: GitEnvironment): GitCwdAndEnv {
  return { cwd: gitDir, env: { ...env, GIT_DIR: '.' } }
}

/**
 * Runs `git` and returns its output.
 * @throws GitFailed, the reason of `signal`, or the same errors as `GitProcess.exit`
 */
export async function runGit(
  args: readonly string[],
  { cwd, env, signal, input, onStderr }: GitCommandOptions,
): Promise<Buffer> {
  await using git = await startGitProcess(args, { cwd, env, signal })
  if (input !== undefined) git.write(input)
  git.end()
  const output = await readAll(git.output)
  const { code, stderr } = await git.exit
  if (code !== 0) throw new GitFailed(stderr)
  onStderr?.(stderr)
  return output
}

async function readAll(output: AsyncIterable<Buffer>): Promise<Buffer> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const bytes of output) {
    length += bytes.length
    if (length > MAX_OUTPUT) throw new GitFailed('its output is too long')
    chunks.push(bytes)
  }
  return Buffer.concat(chunks)
}
