import { ResourceBudget } from '../../base/concurrency/resource-budget.ts'
import { StoppableThread } from '../../base/concurrency/stoppable-thread.ts'
import { toOwnCodeMissingError } from '../../base/runtime/own-code-files.ts'
import { invalidModuleError } from './invalid-module.ts'
import type { ModuleArchiveUnpackTask } from './unpack.ts'
import type { UnpackedModuleArchive } from './unpack-tar.ts'

const MAX_HEAP_MB = 256

/** For all origins and imports of the process. */
const threads = new ResourceBudget({ name: 'unpacking modules (2 at a time)', total: 2, maxWaitMs: 5 * 60_000 })

type Outcome =
  | UnpackedModuleArchive
  | { readonly reason: string }
  /** Mostly an error of the file system. */
  | { readonly failure: { readonly message: string; readonly code?: string; readonly syscall?: string } }

/**
 * Runs `unpackModuleArchive` in a worker thread, because decoders can be slow, especially on malicious archives.
 * @throws MirrorError `MODULE_INVALID`, `OVERLOADED`, `PROGRAM_MISSING`; the signal's abort reason
 */
export async function unpackModuleInWorker(
  job: ModuleArchiveUnpackTask,
  signal: AbortSignal,
): Promise<UnpackedModuleArchive> {
  using _thread = await threads.acquire(1, signal)
  signal.throwIfAborted()
  const worker = new StoppableThread(workerEntry(), { maxHeapMb: MAX_HEAP_MB })
  worker.postMessage(job)
  const { promise, resolve, reject } = Promise.withResolvers<Outcome>()
  const onAbort = (): void => reject(signal.reason)
  signal.addEventListener('abort', onAbort, { once: true })
  worker.on('message', resolve)
  worker.on('error', (error) =>
    reject(toOwnCodeMissingError(error) ?? invalidModuleError('unpacking it failed', error)),
  )
  worker.on('exit', () => reject(invalidModuleError('unpacking it ended early')))
  try {
    const outcome = await promise
    if ('reason' in outcome) throw invalidModuleError(outcome.reason)
    if ('failure' in outcome) throw Object.assign(new Error(outcome.failure.message), outcome.failure)
    return outcome
  } finally {
    signal.removeEventListener('abort', onAbort)
    await worker.stop()
  }
}

/** Node.js runs the sources as `.ts` and the build as `.js`. */
function workerEntry(): URL {
  return new URL(import.meta.url.endsWith('.ts') ? './unpack-worker.ts' : './unpack-worker.js', import.meta.url)
}
