import { Budget } from '../../base/concurrency/budget.ts'
import { StoppableThread } from '../../base/concurrency/stoppable-thread.ts'
import { findProgramMissing } from '../../base/runtime/program-files.ts'
import type { SpoolPlace } from './spool.ts'
import { invalidModule, type SourceEntry } from './tree-layout.ts'
import type { UnpackJob } from './unpack.ts'

const MAX_HEAP_MB = 256

/** For all origins and imports of the process. */
const threads = new Budget({ name: 'unpacking modules (2 at a time)', total: 2, maxWaitMs: 5 * 60_000 })

type Outcome =
  | { readonly entries: SourceEntry<SpoolPlace>[] }
  | { readonly reason: string }
  /** Mostly an error of the file system. */
  | { readonly failure: { readonly message: string; readonly code?: string; readonly syscall?: string } }

/**
 * Runs `unpackModuleArchive` in a worker thread, because decoders can be slow, especially on malicious archives.
 * @throws MirrorError `MODULE_INVALID`, `OVERLOADED`, `PROGRAM_MISSING`; the signal's abort reason
 */
export async function unpackInThread(job: UnpackJob, signal: AbortSignal): Promise<SourceEntry<SpoolPlace>[]> {
  using _thread = await threads.acquire(1, signal)
  signal.throwIfAborted()
  const worker = new StoppableThread(workerEntry(), { maxHeapMb: MAX_HEAP_MB })
  worker.postMessage(job)
  const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
  const onAbort = (): void => reject(signal.reason)
  signal.addEventListener('abort', onAbort, { once: true })
  worker.on('message', resolve)
  worker.on('error', (error) => reject(findProgramMissing(error) ?? invalidModule('unpacking it failed', error)))
  worker.on('exit', () => reject(invalidModule('unpacking it ended early')))
  try {
    const outcome = await promise
    if ('reason' in outcome) throw invalidModule(outcome.reason)
    if ('failure' in outcome) throw Object.assign(new Error(outcome.failure.message), outcome.failure)
    return outcome.entries
  } finally {
    signal.removeEventListener('abort', onAbort)
    await worker.stop()
  }
}

/** Node.js runs the sources as `.ts` and the build as `.js`. */
function workerEntry(): URL {
  return new URL(import.meta.url.endsWith('.ts') ? './unpack-worker.ts' : './unpack-worker.js', import.meta.url)
}
