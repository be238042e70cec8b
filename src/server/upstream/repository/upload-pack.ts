import { MirrorError } from '../../../base/errors.ts'
import { GitFailed } from '../git/git-command.ts'
import { type GitProcess, startGitProcess } from '../git/git-process.ts'
import type { UploadPackRequest } from '../git-repository-store.ts'
import { restoreRefs } from './change-refs.ts'
import { createOfflineGitEnvironment } from './local-git.ts'
import { readRefsChangeTime } from './refs-date.ts'

/** Git's error messages for a repository with damaged files. */
const DAMAGE =
  / is corrupt|inflate: data stream error|packfile \S+ (?:claims|does not match|signature)|is not a GIT packfile|too short to be a packfile|non-monotonic index|index file \S+ is too small|unable to read (?:tree |object )?[0-9a-f]{40}/
const MAX_TAIL = 4_096

/**
 * Implements `GitRepositoryStore.serveUploadPack` for the bare repository in a directory. If git fails in a way that
 * damage can cause, `onDamage` is called before the response ends. It returns whether the damage is real, because a
 * client can cause such a failure too.
 */
export async function runGitUploadPack(
  directory: string,
  { body, protocol, signal }: UploadPackRequest,
  onDamage: () => Promise<boolean>,
): Promise<AsyncIterable<Uint8Array> | undefined> {
  const args = ['upload-pack', '--strict', '--stateless-rpc', '--timeout=60']
  const refsChangedAt = await readRefsChangeTime(directory)
  await using opened = new AsyncDisposableStack()
  const git = opened.use(
    await startGitProcess([...args, ...(body === undefined ? ['--advertise-refs'] : []), directory], {
      cwd: directory,
      env: { ...createOfflineGitEnvironment(), ...(protocol === undefined ? {} : { GIT_PROTOCOL: protocol }) },
      signal,
    }),
  )
  if (body !== undefined) git.write(body)
  git.end()
  const first = await git.output.next()
  // On an SMB share, git finds no refs while they are being replaced. This waits for a replacement to end.
  await restoreRefs(directory)
  if (refsChangedAt !== (await readRefsChangeTime(directory))) {
    await opened.disposeAsync()
    return await runGitUploadPack(directory, { body, protocol, signal }, onDamage)
  }
  if (first.done !== true && first.value.includes('ERR upload-pack: not our ref')) {
    // Git reports the same error for an object that it cannot read.
    if (DAMAGE.test((await git.exit).stderr)) await onDamage()
    return undefined
  }
  if (first.done === true) {
    const { code, stderr } = await git.exit
    // Git has too many messages for damage, so a check of the files decides whether the request was at fault.
    if (code !== 0 && !signal.aborted && (await onDamage())) return undefined
    if (code !== 0 && body !== undefined)
      throw new MirrorError(
        'REQUEST_INVALID',
        'git cannot handle this request',
        { problems: [] },
        new GitFailed(stderr),
      )
  }
  // From here on, the response disposes of git.
  opened.move()
  return readResponse(git, first, onDamage)
}

async function* readResponse(
  running: GitProcess,
  first: IteratorResult<Buffer>,
  onDamage: () => Promise<boolean>,
): AsyncGenerator<Uint8Array> {
  await using git = running
  // Git tells the client, not us, which object it could not read.
  let tail: Buffer = Buffer.alloc(0)
  for (let chunk = first; chunk.done !== true; chunk = await git.output.next()) {
    tail = (chunk.value.length < MAX_TAIL ? Buffer.concat([tail, chunk.value]) : chunk.value).subarray(-MAX_TAIL)
    yield chunk.value
  }
  const { code, stderr } = await git.exit
  if (code === 0) return
  if (DAMAGE.test(stderr + tail.toString('latin1'))) await onDamage()
  throw new GitFailed(stderr)
}
