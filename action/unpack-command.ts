import { execFileSync } from 'node:child_process'
import { appendFile, chmod, copyFile, mkdir, mkdtemp, rename, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { INSTALL_SOURCE_MIRROR_FILES } from '../src/base/runtime/install-source-mirror.ts'

interface UnpackOptions {
  /** The command is unpacked into a new subdirectory of this directory. */
  readonly parent: string
  /** The mirror, as this runner reaches it. */
  readonly url: URL
  readonly ca: readonly string[] | undefined
}

/**
 * Unpacks the mirror's package, in the layout of the offline package but with this Node.js.
 * @returns the directory for the PATH, and the file that Node.js starts
 * @throws Error of `tar`; plain system errors
 */
export async function unpackCommandPackage(archive: Buffer, { parent, url, ca = [] }: UnpackOptions) {
  const root = await mkdtemp(join(parent, 'terramirror-'))
  const [lib, bin] = [join(root, 'lib'), join(root, 'bin')]
  // The arguments contain no path, because the tar of Git for Windows treats "D:" as a host.
  execFileSync('tar', ['-xof', '-'], { cwd: root, input: gunzipSync(archive), stdio: 'pipe' })
  await rename(join(root, 'package'), lib)
  await writeFile(join(lib, INSTALL_SOURCE_MIRROR_FILES.url), url.href)
  await appendFile(join(lib, INSTALL_SOURCE_MIRROR_FILES.ca), ca.join('\n'))
  await mkdir(bin)
  const program = join(lib, 'dist', 'terramirror.js')
  if (process.platform === 'win32') {
    await writeFile(join(bin, 'terramirror.cmd'), `@"${process.execPath}" "${program}" %*\r\n`)
    await writeFile(join(bin, 'terramirror'), `#!/bin/sh\nexec '${process.execPath}' '${program}' "$@"\n`)
  } else {
    await mkdir(join(root, 'node/bin'), { recursive: true })
    await symlink(process.execPath, join(root, 'node/bin/node'))
    await copyFile(join(lib, 'dist/launcher.sh'), join(root, 'terramirror'))
    await chmod(join(root, 'terramirror'), 0o755)
    await symlink('../terramirror', join(bin, 'terramirror'))
  }
  return { bin, program }
}
