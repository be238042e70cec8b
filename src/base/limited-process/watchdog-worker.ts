import { writeSync } from 'node:fs'
import { parentPort, workerData } from 'node:worker_threads'
import { type ExceededLimit, formatWatchdogVerdict, type LimitedProcessSettings, type WatchedTask } from './messages.ts'
import { measureOwnCpuMs, measureOwnMemoryMb } from './resource-use.ts'

/*
 * The thread that kills a limited process if its task exceeds a limit, or if its parent is gone. The main thread cannot
 * do that, because a task may never return to the event loop.
 */

const CHECK_EVERY_MS = 10
const STDERR = 2

const settings: LimitedProcessSettings = workerData
let timer: NodeJS.Timeout | undefined

function findExceededLimit(cpuMsBefore: number): ExceededLimit | undefined {
  if (measureOwnMemoryMb() > settings.memoryMb) return 'memory'
  return measureOwnCpuMs() - cpuMsBefore > settings.cpuMs ? 'cpu' : undefined
}

function check({ id, cpuMsBefore }: NonNullable<WatchedTask>): void {
  const limit = findExceededLimit(cpuMsBefore)
  const isOrphan = process.ppid !== settings.parentPid
  if (limit === undefined && !isOrphan) return
  try {
    if (limit !== undefined) writeSync(STDERR, formatWatchdogVerdict(id, limit))
  } finally {
    process.kill(process.pid, 'SIGKILL')
  }
}

parentPort?.on('message', (task: WatchedTask) => {
  clearInterval(timer)
  if (task !== null) timer = setInterval(check, CHECK_EVERY_MS, task)
})
parentPort?.postMessage('ready')
