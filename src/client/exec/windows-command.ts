import { statSync } from 'node:fs'
import { delimiter, extname, resolve } from 'node:path'

/** What Windows can start without a file association, in the default order of `PATHEXT`. */
const EXTENSIONS = ['.com', '.exe', '.bat', '.cmd']

/**
 * Finds a program by `PATH` and `PATHEXT`, and returns how to spawn it. Node.js cannot start a batch file, so `cmd.exe`
 * does. As in PowerShell, a bare name is not looked up in the current directory.
 * @returns undefined if the program is not found. `args` do not include the program.
 * @throws Error `EINVAL`, like a failed `spawn`, if an argument for a batch file has a line break
 */
export function resolveWindowsCommand(
  [program = '', ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
): { file: string; args: string[]; windowsVerbatimArguments: boolean } | undefined {
  const file = findProgram(program, env)
  if (file === undefined) return undefined
  if (!/\.(?:bat|cmd)$/i.test(file)) return { file, args, windowsVerbatimArguments: false }
  if (args.some((arg) => /[\r\n]/.test(arg))) {
    const error = new Error(`an argument for the batch file ${file} cannot have a line break`)
    throw Object.assign(error, { code: 'EINVAL', syscall: `spawn ${file}` })
  }
  return {
    file: resolve(readVariable(env, 'SYSTEMROOT') ?? 'C:\\Windows', 'System32', 'cmd.exe'),
    // No AutoRun commands, the extensions that `quote` needs, and no meaning for `!`. `/s` removes the outer quotes.
    args: ['/d', '/e:on', '/v:off', '/s', '/c', `"${[file, ...args].map(quote).join(' ')}"`],
    windowsVerbatimArguments: true,
  }
}

function findProgram(program: string, env: NodeJS.ProcessEnv): string | undefined {
  const listed = readVariable(env, 'PATHEXT')?.toLowerCase().split(';') ?? EXTENSIONS
  const suffixes = [
    ...(EXTENSIONS.includes(extname(program).toLowerCase()) ? [''] : []),
    ...listed.filter((extension) => EXTENSIONS.includes(extension)),
  ]
  const path = (readVariable(env, 'PATH') ?? '').replaceAll('"', '').split(delimiter).filter(Boolean)
  return (/[\\/:]/.test(program) ? ['.'] : path)
    .flatMap((directory) => suffixes.map((suffix) => resolve(directory, program + suffix)))
    .find(isFile)
}

function isFile(path: string): boolean {
  try {
    return statSync(path).isFile()
  } catch {
    return false
  }
}

/** A copy of `process.env` does not ignore case. Of several spellings, Node.js passes on the first in sorted order. */
function readVariable(env: NodeJS.ProcessEnv, name: string): string | undefined {
  const found = Object.keys(env)
    .sort()
    .find((each) => each.toUpperCase() === name)
  return env[found ?? name] || undefined
}

/**
 * Quotes an argument so that it survives `cmd.exe`, and then a batch file's `%*`. Between quotes, only `"` and `%` are
 * special. A doubled quote never ends the quoting. `%cd:~,%` expands to nothing, and keeps the `%` before it from
 * naming a variable.
 */
function quote(word: string): string {
  if (/^[\w#$*+./:?@\\-]+$/.test(word)) return word
  const escaped = word.replaceAll(/(\\*)("|$)/g, '$1$1$2$2').replaceAll('%', '%%cd:~,%')
  return `"${escaped}"`
}
