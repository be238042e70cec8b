import { once } from 'node:events'
import { Worker } from 'node:worker_threads'
import { hasErrorCode } from '../errors.ts'
import { ignoreSignal } from '../runtime/service-signals.ts'
import type {
  LimitedProcessReply,
  LimitedProcessRequest,
  LimitedProcessSettings,
  TaskFiles,
  TaskOutcome,
  WatchedTask,
} from './messages.ts'
import { measureOwnCpuMs, measureOwnMemoryMb } from './resource-use.ts'

const WATCHDOG = new URL(
  import.meta.url.endsWith('.ts') ? './watchdog-worker.ts' : './watchdog-worker.js',
  import.meta.url,
)

/** The child's side of `LimitedProcess`. The process exits when its parent disconnects. */
export async function serveLimitedTasks<Task>(perform: (task: Task, files: TaskFiles) => unknown): Promise<void> {
  // A signal for the whole service arrives here too.
  ignoreSignal('SIGHUP')
  ignoreSignal('SIGUSR2')
  const settings: LimitedProcessSettings = JSON.parse(process.argv[2] ?? '')
  const watchdog = new Worker(WATCHDOG, { workerData: settings })
  await once(watchdog, 'message')
  watchdog.unref()
  const watch = (task: WatchedTask): void => watchdog.postMessage(task)
  let received = new Map<string, string | undefined>()
  process.on('message', async (request: LimitedProcessRequest<Task>) => {
    if (request.kind === 'file') return void received.set(request.path, request.text)
    const files = received
    received = new Map()
    watch({ id: request.id, cpuMsBefore: measureOwnCpuMs() })
    const outcome = await attempt(() => perform(request.task, files))
    watch(null)
    const reply: LimitedProcessReply = { outcome, memoryMb: measureOwnMemoryMb() }
    // Sending fails only if the parent is gone, which ends this process.
    process.send?.(reply, undefined, undefined, () => undefined)
  })
}

async function attempt(work: () => unknown): Promise<TaskOutcome> {
  try {
    return { kind: 'done', value: await work() }
  } catch (error) {
    if (hasErrorCode(error, 'OUT_OF_MEMORY')) return { kind: 'exceeded', limit: 'memory' }
    if (error instanceof RangeError) return { kind: 'exceeded', limit: 'size' }
    return { kind: 'failed', reason: 'had an internal error', detail: (error as Error).stack }
  }
}
