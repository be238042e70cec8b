import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { NO_DEBUGGER_FLAG } from '../runtime/service-signals.ts'
import type { LimitedProcessSettings, TaskLimits } from './messages.ts'

const SHELL = '/bin/sh'
/** V8 aborts if one allocation overruns its heap before the watchdog notices. Node.js cannot set this limit itself. */
const EXEC_WITHOUT_CORE_DUMPS = 'ulimit -c 0; exec "$@"'

/**
 * Starts a Node.js program that calls `serveLimitedTasks`. It gets none of this process's options or secrets.
 * @throws Error if the system cannot start it; most such errors are emitted instead
 */
export function spawnLimitedProcess(program: URL, { cpuMs, memoryMb }: TaskLimits): ChildProcess {
  const settings: LimitedProcessSettings = { cpuMs, memoryMb, parentPid: process.pid }
  // The heap is only a part of the resident memory, so the watchdog usually acts first.
  const heapFlags = [`--max-old-space-size=${memoryMb}`, '--max-semi-space-size=4']
  const args = [...heapFlags, '--no-warnings', NO_DEBUGGER_FLAG, fileURLToPath(program), JSON.stringify(settings)]
  const isWindows = process.platform === 'win32'
  const options: SpawnOptions = {
    // Some installations of Node.js do not start without their library path.
    env: { LD_LIBRARY_PATH: process.env.LD_LIBRARY_PATH, MALLOC_ARENA_MAX: '2' },
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced',
    // Ctrl-C must not reach it while the parent finishes its responses. Windows ends only attached children with it.
    detached: !isWindows,
    windowsHide: true,
  }
  const hasShell = !isWindows && existsSync(SHELL)
  if (!hasShell) return spawn(process.execPath, args, options)
  return spawn(SHELL, ['-c', EXEC_WITHOUT_CORE_DUMPS, 'sh', process.execPath, ...args], options)
}
