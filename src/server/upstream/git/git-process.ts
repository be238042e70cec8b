import { text } from 'node:stream/consumers'
import { awaitUnlessAborted } from '../../../base/concurrency/await-unless-aborted.ts'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { SingleFlight } from '../../../base/concurrency/single-flight.ts'
import { findGitVersionProblem } from '../../../terraform/protocol/git-version.ts'
import { rejectedModuleSourceError } from '../../../terraform/protocol/module-source.ts'
import { cannotRunGitError, GitProcessLauncher } from './launcher/launcher.ts'
import type { GitCwdAndEnv, GitExitStatus } from './launcher/messages.ts'

/** What a shell exits with if it cannot execute a program, or does not find it. */
const NOT_EXECUTABLE = 126
const NOT_FOUND = 127

const launcher = new GitProcessLauncher({ idleMs: 60_000, replyMs: 30_000 })
/** The limit for all git processes. Callers have lower limits, so that one kind of work cannot use it up. */
const commands = new ResourceBudget({ name: 'git commands', total: 128, maxWaitMs: 60_000 })
const VERSION_CHECK_TIMEOUT_MS = 30_000
/** Keyed by `PATH`, which selects the git binary. A check ends when no caller waits, or it would delay a shutdown. */
const versionChecks = new SingleFlight<void>()
/** Failures are not cached, so installing git needs no restart. */
const checkedPaths = new Set<string | undefined>()

type GitOptions = GitCwdAndEnv & { readonly signal: AbortSignal }

/** A running `git`. Disposing kills it and the processes that it started, and waits for its end. */
export interface GitProcess extends AsyncDisposable {
  /**
   * Its standard output, which is complete only if `exit` says so.
   * @throws the reason of the signal
   */
  readonly output: AsyncIterableIterator<Buffer>
  /**
   * @throws MirrorError `MODULE_SOURCE_REFUSED` if git is not installed, `GIT_UNAVAILABLE` if it crashed or was killed
   *   externally, or the reason of the signal
   */
  readonly exit: Promise<GitExitStatus>
  /** Writes to its standard input. */
  write(bytes: Uint8Array | string): void
  /** Closes its standard input. */
  end(): void
}

/**
 * Starts `git`, which `signal` kills. The caller must dispose of it.
 * @throws MirrorError `MODULE_SOURCE_REFUSED` if git is missing or too old, `GIT_UNAVAILABLE`, `OVERLOADED`, or the
 *   reason of `signal`
 */
export async function startGitProcess(args: readonly string[], options: GitOptions): Promise<GitProcess> {
  const { env, signal } = options
  signal.throwIfAborted()
  if (!checkedPaths.has(env.PATH)) {
    const { done } = versionChecks.run(String(env.PATH), (_, abandoned) => checkVersion(env.PATH, abandoned), signal)
    await awaitUnlessAborted(done, signal)
    checkedPaths.add(env.PATH)
  }
  return await launch(args, options)
}

/** An old git would silently run without its sandbox. */
async function checkVersion(PATH: string | undefined, abandoned: AbortSignal): Promise<void> {
  const env = PATH === undefined ? {} : { PATH }
  const signal = AbortSignal.any([abandoned, AbortSignal.timeout(VERSION_CHECK_TIMEOUT_MS)])
  await using git = await launch(['--version'], { cwd: '/', env, signal })
  git.end()
  const [output] = await Promise.all([text(git.output), git.exit])
  const problem = findGitVersionProblem(output)
  if (problem !== undefined) throw rejectedModuleSourceError('git', `${problem} on the mirror's machine`)
}

async function launch(args: readonly string[], { signal, ...context }: GitOptions): Promise<GitProcess> {
  const share = await commands.acquire(1, signal)
  const started = launcher.start(args, context)
  const release = (): void => share[Symbol.dispose]()
  started.then((git) => git.exit).then(release, release)
  const { output, write, end, kill, exit: exited } = await started
  const exit = exited.finally(() => signal.throwIfAborted()).then(assertRan)
  // The caller learns of both failures when it uses the result.
  const ended = exit.catch(() => undefined)
  output.on('error', () => undefined)
  const stop = (): void => {
    signal.removeEventListener('abort', stop)
    kill()
    output.destroy(signal.reason)
  }
  if (signal.aborted) stop()
  else signal.addEventListener('abort', stop)
  const dispose = async (): Promise<void> => {
    stop()
    await ended
  }
  return { output: output[Symbol.asyncIterator](), exit, write, end, [Symbol.asyncDispose]: dispose }
}

/** Callers treat a git failure as a sign of a damaged or empty repository. These exits mean neither, so they throw. */
function assertRan(exit: GitExitStatus): GitExitStatus {
  if (exit.code === NOT_FOUND) throw rejectedModuleSourceError('git', "`git` is not installed on the mirror's machine")
  if (exit.code === NOT_EXECUTABLE) throw cannotRunGitError('the program cannot be executed')
  if (exit.signal !== null) throw cannotRunGitError(`it was killed (${exit.signal})`)
  return exit
}
