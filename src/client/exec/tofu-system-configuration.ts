import { execFile } from 'node:child_process'
import { delimiter, isAbsolute, join } from 'node:path'
import { findHomeDirectory } from '../user-directories.ts'
import { splitClientArguments } from './client-arguments.ts'

/* From version 1.14 on, OpenTofu also reads the `*.tfrc` files in the system's standard directories. */

/** A version manager may install the program first. */
const VERSION_LIMIT_MS = 300_000

/** In the order in which OpenTofu reads them. */
export function listTofuSystemDirectories(env: NodeJS.ProcessEnv): string[] {
  const home = findHomeDirectory()
  if (process.platform === 'win32') return [join(process.env.APPDATA ?? '', 'OpenTofu Project', 'OpenTofu')]
  if (process.platform === 'darwin') return [join(home, 'Library', 'Application Support', 'org.opentofu')]
  const { XDG_CONFIG_HOME = '', XDG_CONFIG_DIRS } = env
  const own = isAbsolute(XDG_CONFIG_HOME) ? XDG_CONFIG_HOME : join(home, '.config')
  const shared = (XDG_CONFIG_DIRS || '/etc/xdg').split(delimiter).filter(isAbsolute)
  return [own, ...shared].toReversed().map((directory) => join(directory, 'opentofu'))
}

/** Asks the program of `argv` for its version. False if it reports none. */
export async function readsTofuSystemDirectories(
  [program = 'tofu', ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
): Promise<boolean> {
  // A version manager may choose the client by that directory.
  const { chdir } = splitClientArguments(args)
  const command = chdir ? [`-chdir=${chdir}`, 'version'] : ['version']
  const output = await new Promise<string>((resolve) => {
    execFile(program, command, { env, timeout: VERSION_LIMIT_MS }, (_, stdout) => resolve(stdout)).stdin?.end()
  })
  const [, major = 0, minor = 0] = /^OpenTofu v(\d+)\.(\d+)/m.exec(output)?.map(Number) ?? []
  return major > 1 || minor >= 14
}
