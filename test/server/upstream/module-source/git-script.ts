import { tmpdir } from 'node:os'

export const NO_REPOSITORY_GIT_CONTEXT = {
  cwd: tmpdir(),
  env: { PATH: process.env.PATH ?? '', GIT_CONFIG_NOSYSTEM: '1' },
}

/** The arguments that make git run a shell script, as it runs ssh and its own programs. */
export function gitArgsForShellScript(text: string): string[] {
  return ['-c', `alias.script=!${text}`, 'script']
}

/** Makes git hang, after it prints what `readGitProcessIds` reads. */
export const HANGING_GIT_ARGS = gitArgsForShellScript(
  'sleep 600 & echo $(cut -d" " -f4 /proc/$PPID/stat) $PPID $!; wait',
)

/** The process ids of a git that runs with `HANGING_GIT_ARGS`, of its parent, and of its child. */
export async function readGitProcessIds(
  output: AsyncIterable<Buffer>,
): Promise<Record<'launcher' | 'git' | 'child', number>> {
  const { value } = await output[Symbol.asyncIterator]().next()
  const [, launcher, git, child] = (/^(\d+) (\d+) (\d+)\n$/.exec(String(value)) ?? []).map(Number)
  if (!launcher || !git || !child) throw new Error(`git printed ${value}`)
  return { launcher, git, child }
}
