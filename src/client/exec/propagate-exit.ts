import { isUtf8 } from 'node:buffer'
import { readFile } from 'node:fs/promises'
import { constants } from 'node:os'
import { CommandError } from '../../command-line/command-error.ts'
import { printNotice } from '../../command-line/terminal/output.ts'
import type { CommandExitStatus } from './child-process.ts'

/** Makes this process exit the way the command did, or the way a shell would if the command cannot start. */
export async function propagateExitStatus(
  [program, ...args]: readonly string[],
  run: () => Promise<CommandExitStatus>,
): Promise<void> {
  if (
    args.some((arg) => arg.includes('\uFFFD')) &&
    !isUtf8(await readFile('/proc/self/cmdline').catch(() => Buffer.of()))
  )
    throw new CommandError('an argument is not valid UTF-8 and would be changed; pass it in a variable or a script')
  const exitStatus = await run().catch((error: NodeJS.ErrnoException) => {
    if (!error.syscall?.startsWith('spawn')) throw error
    const isMissing = error.code === 'ENOENT'
    const advice = /^(?:terraform|tofu|terragrunt)$/.test(program ?? '')
      ? `. Add it to your PATH, or run "terramirror install ${program}@VERSION" (a shared mirror needs "programs: {}" for that)`
      : ''
    printNotice(isMissing ? `${program}: command not found${advice}` : `cannot run ${program} (${error.code})`)
    return isMissing ? 127 : 126
  })
  process.exitCode = typeof exitStatus === 'number' ? exitStatus : 128 + constants.signals[exitStatus]
  // A shell stops a script or a loop only if the command died of the signal.
  if (/^SIG(?:INT|TERM|HUP|KILL|USR2|ALRM)$/.test(String(exitStatus))) process.kill(process.pid, exitStatus)
}
