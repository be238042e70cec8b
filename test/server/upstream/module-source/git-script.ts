import { tmpdir } from 'node:os'

/** For a git that needs no repository. */
export const CONTEXT = { cwd: tmpdir(), env: { PATH: process.env.PATH ?? '', GIT_CONFIG_NOSYSTEM: '1' } }

/** The arguments that make git run a shell script, as it runs ssh and its own programs. */
export function script(text: string): string[] {
  return ['-c', `alias.script=!${text}`, 'script']
}

/** A git that never ends. It prints what `readPids` reads. */
export const ENDLESS = script('sleep 600 & echo $(cut -d" " -f4 /proc/$PPID/stat) $PPID $!; wait')

/** The process ids of an `ENDLESS` git, of its parent, and of a program that it has started. */
export async function readPids(output: AsyncIterable<Buffer>): Promise<Record<'launcher' | 'git' | 'child', number>> {
  const { value } = await output[Symbol.asyncIterator]().next()
  const [, launcher, git, child] = (/^(\d+) (\d+) (\d+)\n$/.exec(String(value)) ?? []).map(Number)
  if (!launcher || !git || !child) throw new Error(`git printed ${value}`)
  return { launcher, git, child }
}
