#!/usr/bin/env node
import { lstatSync, mkdirSync } from 'node:fs'
import nodeModule from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { listInheritedDescriptors } from './base/runtime/inheritance.ts'
import { disableDebuggerSignal, holdHangup, ignoreSignal } from './base/runtime/service-signals.ts'

/**
 * The entry point. It only prepares Node.js: its signals, its version, the size of its thread pool, and the compile
 * cache. Without the cache, the program only starts a little slower.
 */

const MIN_NODE_VERSION = 24
/**
 * The thread pool serves files and DNS lookups. An unanswered lookup blocks a thread for many seconds, and lookups may
 * use half of the pool. The size is read when the first thread starts, so it is set before anything else is loaded.
 */
const THREADS = '32'
const [, , COMMAND = 'serve', SUBCOMMAND] = process.argv
/** These commands pass the environment and the descriptors on to another program, so nothing is added to them. */
const IS_WRAPPER = COMMAND.startsWith('exec')
/** Options without a command are those of `serve`. */
const IS_MIRROR = COMMAND === 'serve' || COMMAND.startsWith('-')
const IS_BUILT_IN_MIRROR = COMMAND === 'local' && SUBCOMMAND === 'serve'
const IS_SERVER = IS_MIRROR || IS_BUILT_IN_MIRROR || COMMAND === 'gateway'

/**
 * This user's compile cache, unless NODE_COMPILE_CACHE is set. Anyone who can write there can make us run their code,
 * and the temporary directory is shared, so only a directory that is ours alone is used.
 */
function findCacheDirectory(): string | undefined {
  const uid = process.geteuid?.()
  const directory = join(tmpdir(), `terramirror-${uid}`)
  try {
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const stats = lstatSync(directory)
    const isOurs = stats.isDirectory() && stats.uid === uid && (stats.mode & 0o022) === 0
    return isOurs ? directory : undefined
  } catch {
    return undefined
  }
}

async function start(): Promise<void> {
  // On Alpine, install.sh starts Node.js through glibc's loader, which cannot run a script. Child processes must be
  // started in the same way.
  if (process.execPath.endsWith('/glibc/ld.so')) process.execPath = join(process.execPath, '../../bin/node')
  if (IS_WRAPPER) listInheritedDescriptors()
  else process.env.UV_THREADPOOL_SIZE ??= THREADS
  if (process.connected) (await import('./base/runtime/bundled-node.ts')).receiveNodeLauncherSignals()
  if (process.env.NODE_COMPILE_CACHE === undefined) {
    const directory = findCacheDirectory()
    if (directory !== undefined) nodeModule.enableCompileCache(directory)
  }
  if (COMMAND === 'healthcheck') {
    const { parseHealthcheckOptions, runHealthcheck } = await import('./healthcheck.ts')
    const options = parseHealthcheckOptions(process.argv.slice(3))
    if (options !== undefined) return await runHealthcheck(options)
  }
  await (COMMAND === 'exec-client' ? import('./client/exec/exec-client.ts') : import('./main.ts'))
}

/** @returns false if there is no other Node.js */
async function restart(): Promise<boolean> {
  listInheritedDescriptors()
  const { restartWithBundledNode, SERVER_NODE_ENVIRONMENT } = await import('./base/runtime/bundled-node.ts')
  return restartWithBundledNode(IS_WRAPPER ? {} : SERVER_NODE_ENVIRONMENT)
}

if (IS_MIRROR) holdHangup()
if (IS_SERVER) ignoreSignal('SIGUSR2')
await disableDebuggerSignal()

if (Number.parseInt(process.versions.node, 10) >= MIN_NODE_VERSION) await start()
else if (!(await restart())) {
  process.stderr.write(
    `terramirror: Node.js ${process.versions.node} is too old; it needs ${MIN_NODE_VERSION} or newer, or the package node-linux-${process.arch} beside it, which brings one\n`,
  )
  process.exitCode = 1
}
