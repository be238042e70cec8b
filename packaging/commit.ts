import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'

/**
 * The current commit of the clone in `directory`: twelve digits, plus `-dirty` if there are uncommitted changes.
 * Without a clone, as in an image build, it comes from the environment variable `REVISION`. Undefined if neither is
 * available.
 */
export async function findBuildCommit(directory: string): Promise<string | undefined> {
  const describe = ['describe', '--always', '--abbrev=12', '--exclude=*', '--dirty']
  try {
    // `--git-dir` stops git from using an enclosing repository.
    const { stdout } = await promisify(execFile)('git', ['--git-dir', join(directory, '.git'), ...describe], {
      cwd: directory,
      // A build must not block a concurrent commit.
      env: { ...process.env, GIT_OPTIONAL_LOCKS: '0' },
    })
    return stdout.trim()
  } catch {
    const [commit] = /^[0-9a-f]{7,64}$/.exec(process.env.REVISION ?? '') ?? []
    return commit?.slice(0, 12)
  }
}
