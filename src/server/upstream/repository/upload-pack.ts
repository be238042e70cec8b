import { MirrorError } from '../../../base/errors.ts'
import { GitFailed } from '../git/git-command.ts'
import { type GitProcess, startGit } from '../git/git-process.ts'
import type { UploadPackRequest } from '../repository-copies.ts'
import { localEnvironment } from './local-git.ts'

/** What git says of a repository with damaged files. */
const DAMAGE =
  / is corrupt|inflate: data stream error|packfile \S+ (?:claims|does not match|signature)|is not a GIT packfile|unable to read (?:tree |object )?[0-9a-f]{40}/
const MAX_TAIL = 4_096

/**
 * As `RepositoryCopies.answer`, from the bare repository in a directory. Calls `onDamage` before it ends if git speaks of damaged
 * files, which returns whether that is true: git also repeats what a client has sent.
 */
export async function answerUploadPack(
  directory: string,
  { body, protocol, signal }: UploadPackRequest,
  onDamage: () => Promise<boolean>,
): Promise<AsyncIterable<Uint8Array> | undefined> {
  const args = ['upload-pack', '--strict', '--stateless-rpc', '--timeout=60']
  await using opened = new AsyncDisposableStack()
  const git = opened.use(
    await startGit([...args, ...(body === undefined ? ['--advertise-refs'] : []), directory], {
      cwd: directory,
      env: { ...localEnvironment(), ...(protocol === undefined ? {} : { GIT_PROTOCOL: protocol }) },
      signal,
    }),
  )
  if (body !== undefined) git.write(body)
  git.end()
  const first = await git.output.next()
  if (first.done !== true && first.value.includes('ERR upload-pack: not our ref')) {
    // Git says the same of an object that it cannot read.
    if (DAMAGE.test((await git.exit).stderr)) await onDamage()
    return undefined
  }
  if (first.done === true) {
    const { code, stderr } = await git.exit
    if (code !== 0 && DAMAGE.test(stderr) && (await onDamage())) return undefined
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
  for (let piece = first; piece.done !== true; piece = await git.output.next()) {
    tail = (piece.value.length < MAX_TAIL ? Buffer.concat([tail, piece.value]) : piece.value).subarray(-MAX_TAIL)
    yield piece.value
  }
  const { code, stderr } = await git.exit
  if (code === 0) return
  if (DAMAGE.test(stderr + tail.toString('latin1'))) await onDamage()
  throw new GitFailed(stderr)
}
