#!/usr/bin/env node
import { lstatSync, mkdirSync } from 'node:fs'
import nodeModule from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listInheritedDescriptors } from './base/runtime/inheritance.ts'

/*
 * What a user starts. It only prepares Node.js for the rest: its version, the number of its threads,
 * and a cache for compiled code. Without a cache everything works, a little later.
 */

const OLDEST_NODE = 24
/**
 * Threads for files and names. A name that no resolver responds to occupies one for many seconds, and names may use half
 * of them. The number counts when the first thread starts, so it is set before anything else is loaded.
 */
const THREADS = '32'
/** These commands pass the environment and the descriptors on to another program, so nothing is added to them. */
const IS_WRAPPER = process.argv[2]?.startsWith('exec') ?? false

/**
 * Where Node.js may keep compiled code of this user, unless NODE_COMPILE_CACHE names a place. Anybody who can write there
 * can make us run their code, and the directory for temporary files is everybody's: so one that is ours alone.
 */
function findCacheDirectory(): string | undefined {
  const uid = process.geteuid?.()
  const directory = join(tmpdir(), `terramirror-${uid}`)
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const facts = lstatSync(directory)
    const isOurs = facts.isDirectory() && facts.uid === uid && (facts.mode & 0o022) === 0
    return isOurs ? directory : undefined
  } catch {
    return undefined
  }
}

async function start(): Promise<void> {
  // On Alpine, install.sh starts Node.js through the loader of glibc, which cannot run a script. Children need the same start.
  if (process.execPath.endsWith('/glibc/ld.so')) process.execPath = join(process.execPath, '../../bin/node')
  if (IS_WRAPPER) listInheritedDescriptors()
  else process.env.UV_THREADPOOL_SIZE ??= THREADS
  if (process.connected) (await import('./base/runtime/packed-node.ts')).followLauncher()
  if (process.env.NODE_COMPILE_CACHE === undefined) {
    const directory = findCacheDirectory()
    if (directory !== undefined) nodeModule.enableCompileCache(directory)
  }
  await (process.argv[2] === 'exec-client' ? import('./client/exec/exec-client.ts') : import('./main.ts'))
}

/** @returns false if there is no other Node.js */
async function restart(): Promise<boolean> {
  listInheritedDescriptors()
  const { restartWithPackedNode, VARIABLES } = await import('./base/runtime/packed-node.ts')
  return restartWithPackedNode(IS_WRAPPER ? {} : VARIABLES)
}

if (Number.parseInt(process.versions.node, 10) >= OLDEST_NODE) await start()
else if (!(await restart())) {
  process.stderr.write(
    `terramirror: Node.js ${process.versions.node} is too old; it needs ${OLDEST_NODE} or newer, or the package node-linux-${process.arch} beside it, which brings one\n`,
  )
  process.exitCode = 1
}
