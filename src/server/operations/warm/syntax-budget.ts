import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { runV8GarbageCollection } from '../../../base/runtime/collect-garbage.ts'
import { syntaxMemoryUsageListener } from '../../../terraform/hcl/syntax-memory-usage.ts'
import type { WarmJobRequest } from './warm-request.ts'

/** About 110 MB. */
const TOTAL_NODES = 2_000_000
/** What one request counts as at most, so that it leaves room for small ones. */
const MAX_SHARE_NODES = 1_500_000
/** The memory of a larger request is freed before the next one gets its share. */
const LARGE_NODES = 200_000
/** Commands wait a minute for a response. */
const WAIT_MS = 30_000

/** Limits the memory for parsed files across all requests in progress. `JobQueue` limits the running jobs. */
export class ParsedHclMemoryBudget {
  readonly #budget = new ResourceBudget({
    name: 'the parsed files of warm requests',
    total: TOTAL_NODES,
    maxWaitMs: WAIT_MS,
  })

  /**
   * Runs `work` once the request's files fit, assuming one syntax node per character. When `work` calls `onParsed`, the
   * share shrinks to the actual node count. It grows with each module that is read afterward.
   * @throws MirrorError `OVERLOADED`, the signal's reason, or any error from `work`
   */
  async run<T>(request: WarmJobRequest, signal: AbortSignal, work: (onParsed: () => void) => Promise<T>): Promise<T> {
    let reserved = Object.values(request.configuration).reduce((sum, text) => sum + text.length, 0)
    let kept = 0
    let isRunning = true
    const findAmount = () => Math.min(Math.max(reserved, kept), MAX_SHARE_NODES)
    using share = await this.#budget.acquire(findAmount(), signal)
    const onKept = (nodes: number): void => {
      kept += nodes
      // Work that this request has started for everyone may outlive it.
      if (isRunning) share.resize(findAmount())
    }
    const onParsed = (): void => {
      reserved = 0
      share.resize(findAmount())
    }
    try {
      return await syntaxMemoryUsageListener.run(onKept, work, onParsed)
    } finally {
      isRunning = false
      if (kept > LARGE_NODES) await runV8GarbageCollection()
    }
  }
}
