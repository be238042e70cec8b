import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TarInputFile } from '../../base/files/tar.ts'
import { findBundledNode } from '../../base/runtime/bundled-node.ts'
import { ENV_PRESERVING_EXEC_SCRIPT } from '../../base/runtime/env-preserving-exec.ts'
import { PROJECT_ROOT_URL } from '../../base/runtime/project-root.ts'
import { tarEntryFromFile, tarEntryFromText } from './tar-files.ts'

/**
 * The libraries that Node.js links to, and those that glibc before 2.34 loads to resolve names. Never a library that
 * was merely preloaded.
 */
const LIBRARIES = [
  ...['libc.so.6', 'libm.so.6', 'libdl.so.2', 'libpthread.so.0', 'librt.so.1'],
  ...['libstdc++.so.6', 'libgcc_s.so.1', 'libatomic.so.1'],
  ...['libnss_files.so.2', 'libnss_dns.so.2', 'libresolv.so.2'],
]

const NOTICE = `These libraries are unchanged copies from the operating system of the mirror, whose distributor has their source code.

libstdc++, libgcc_s, libatomic   GCC: GPL-3.0-or-later with the GCC Runtime Library Exception 3.1
all others                       GNU C Library: LGPL-2.1-or-later
`

/**
 * Replaces `node/bin/node`. The loader gets the library path as an argument, because Terraform would inherit
 * `LD_LIBRARY_PATH`.
 */
const START_SCRIPT = `#!/bin/sh
${ENV_PRESERVING_EXEC_SCRIPT}
set -- "\${0%/*}/../glibc/ld.so" --library-path '$ORIGIN' "\${0%/*}/../glibc/node" "$@"
# env would take a path with "=" for a variable.
case $1 in *=*) set -- nice -n 0 "$@" ;; esac
terramirror_run "$@"
`

/**
 * The Node.js of this mirror, with its license. None except on Linux.
 * @throws plain system errors
 */
export async function listNodeRuntimeFiles(): Promise<TarInputFile[]> {
  if (process.platform !== 'linux') return []
  // Where install.sh has added glibc, `execPath` is a script that starts this file.
  const besideGlibc = fileURLToPath(new URL('../node/glibc/node', PROJECT_ROOT_URL))
  const node = findBundledNode() ?? (existsSync(besideGlibc) ? besideGlibc : process.execPath)
  const license = join(node, '../../LICENSE')
  return [
    await tarEntryFromFile('node/bin/node', node, 0o755),
    ...(existsSync(license) ? [await tarEntryFromFile('node/LICENSE', license)] : []),
  ]
}

/** The loader and the libraries with which that Node.js runs on any Linux. None unless this system has glibc. */
export async function listGlibcFiles(): Promise<TarInputFile[]> {
  const maps = await readFile('/proc/self/maps', 'utf8').catch(() => '')
  const mapped = [...maps.matchAll(/ (\/.*?)(?: \(deleted\))?$/gm)].map(([, path = '']) => path)
  const loader = mapped.find((path) => /^ld(?:\.so|-linux|-\d)/.test(basename(path)))
  if (loader === undefined) return []
  const directories = mapped.filter((path) => /^lib(?:c|stdc\+\+|gcc_s)[-.]/.test(basename(path))).map(dirname)
  const files = [
    await tarEntryFromFile('node/glibc/ld.so', loader, 0o755),
    tarEntryFromText('node/glibc/start', START_SCRIPT, 0o755),
    tarEntryFromText('node/glibc/LICENSE', NOTICE),
  ]
  for (const name of LIBRARIES) {
    const path = directories.map((directory) => join(directory, name)).find((each) => existsSync(each))
    if (path !== undefined) files.push(await tarEntryFromFile(`node/glibc/${name}`, path))
  }
  return files
}
