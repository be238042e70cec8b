import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { findUnbundledNpmPackageDirectory, UNBUNDLED_PACKAGES } from '../../../src/base/runtime/unbundled.ts'
import { PROGRAM_ENTRY_POINT, shellQuote } from '../../programs.ts'

/**
 * Copies the bundle into `directory`, and returns the command line that starts the copy. The Node.js that this program
 * offers to `install.sh` is a script that starts this machine's Node.js. The real binary costs each mirror seconds to
 * compress, so only tests of that download should use it.
 */
export async function copyProgramWithSmallNode(directory: string): Promise<readonly [string, string]> {
  const bundle = dirname(PROGRAM_ENTRY_POINT)
  await cp(bundle, join(directory, 'dist'), { recursive: true })
  await cp(join(bundle, '../package.json'), join(directory, 'package.json'))

  const modules = join(directory, 'node_modules')
  const bin = join(modules, `node-linux-${process.arch}`, 'bin')
  await mkdir(bin, { recursive: true })
  await writeFile(join(bin, 'node'), `#!/bin/sh\nexec ${shellQuote(process.execPath)} "$@"\n`, { mode: 0o755 })
  for (const name of UNBUNDLED_PACKAGES) await symlink(findUnbundledNpmPackageDirectory(name), join(modules, name))
  return [process.execPath, join(directory, 'dist', basename(PROGRAM_ENTRY_POINT))]
}
