import { execFileSync } from 'node:child_process'
import { chmod, cp, mkdir, mkdtemp, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { findPrograms } from '../../clients.ts'

/** The programs of Debian that the script and the command use, and nothing else: no Node.js, and no CA certificates. */
const DEBIAN = `cat chmod cp curl env find grep gzip ln mkdir mktemp mv readlink rm sed sha256sum sleep sort tar touch uname`

/**
 * Creates a root file system in `parent` from this machine's programs. As on Alpine, the BusyBox root lacks libstdc++,
 * so the mirror's Node.js does not start there without extra libraries.
 */
export async function createMinimalRootFs(parent: string, system: 'Debian' | 'BusyBox'): Promise<string> {
  const root = await mkdtemp(join(parent, 'root-'))
  for (const name of ['dev', 'proc', 'etc', 'tmp', 'usr/bin', 'usr/local/bin', 'home/a user']) {
    await mkdir(join(root, name), { recursive: true })
  }
  await symlink('usr/bin', join(root, 'bin'))
  await writeFile(join(root, 'etc/hosts'), '127.0.0.1 localhost\n')
  if (system === 'Debian') {
    for (const name of [...DEBIAN.split(' '), 'dash']) await addProgram(root, name)
    await symlink('dash', join(root, 'usr/bin/sh'))
    await addLibraries(root, process.execPath)
  } else {
    // As on Alpine, wget leaves TLS to OpenSSL.
    for (const name of ['busybox', 'openssl']) await addProgram(root, name)
    const applets = execFileSync('busybox', ['--list'], { encoding: 'utf8' }).split('\n')
    for (const name of applets) if (name && name !== 'busybox') await symlink('busybox', join(root, 'usr/bin', name))
  }
  await chmod(join(root, 'usr/local/bin'), 0o555)
  return root
}

/** Copies a program of this machine into `root`, with the libraries that it needs. */
async function addProgram(root: string, name: string): Promise<void> {
  const [program = name] = findPrograms(name)
  await cp(program, join(root, 'usr/bin', name), { dereference: true })
  await addLibraries(root, program)
}

/** The start of a command line that runs a program in `root` as an unprivileged user. Needs a user namespace. */
export function chrootCommandPrefix(root: string): string[] {
  const mount = 'mount --rbind /dev "$0/dev" && mount --rbind /proc "$0/proc" && exec "$@"'
  const enter = ['unshare', '--map-user=1000', '--map-group=1000', `--root=${root}`, '--wd=/home/a user']
  const env = ['HOME=/home/a user', 'PATH=/home/a user/.local/bin:/usr/local/bin:/usr/bin', 'CHECKPOINT_DISABLE=1']
  return ['unshare', '--mount', 'sh', '-c', mount, root, ...enter, '/usr/bin/env', '-i', ...env]
}

async function addLibraries(root: string, program: string): Promise<void> {
  const found = execFileSync('sh', ['-c', 'ldd "$0" 2>&1 || true', program], { encoding: 'utf8' })
  for (const [, path = ''] of found.matchAll(/(\/\S+) \(0x/g)) await cp(path, join(root, path), { dereference: true })
}
