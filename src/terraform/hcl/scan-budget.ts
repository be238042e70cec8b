import { AsyncLocalStorage } from 'node:async_hooks'
import { yieldToEventLoop } from '../../base/concurrency/event-loop.ts'
import { assertHeapHasRoom } from '../../base/runtime/heap-limit.ts'

/*
 * Anyone can publish a module, and calls multiply whatever it costs to read. So all work for one root is counted in
 * steps of about a microsecond. What stays in memory counts for more than its time.
 */

/** At least 20,000 calls of ordinary modules. */
const MAX_STEPS = 15_000_000
/** Without a pause, the process serves no one. */
const MAX_STEPS_BETWEEN_PAUSES = 1_000_000
const STEPS_PER_PART = 20_000
const MAX_PARTS = 5_000
const STEPS_BETWEEN_HEAP_CHECKS = 100_000

export const SCAN_STEPS = {
  /** A provider, a problem, or anything else with a file and a line. */
  location: 50,
  call: 250,
  /** A provider that the root has not required yet, because it will be looked up at its origin. */
  lookup: 1_000,
  /** A unit or a nested stack of Terragrunt. */
  instance: 2_000,
  /** A file that is merged with the others of its module. */
  file: 30,
  /** A member of an object, which is evaluated on first use, or a decoded list or object. */
  member: 4,
  /** A name or a declaration that is copied. */
  copy: 1,
  /** A block that is looked at, and skipped. */
  block: 1 / 16,
  /** A character of JSON or YAML that is decoded. The result can be twenty times as large. */
  decoded: 1 / 4,
  /** Of a text that is parsed, searched or built. */
  character: 1 / 8,
  /** A character that is unpacked from an archive. */
  unpacked: 1 / 32,
} as const

/** The parser and the evaluator do not know for which root they work. */
const current = new AsyncLocalStorage<ScanBudget>()
/** Of all scans, because they share the heap. */
let stepsSinceHeapCheck = 0

type ScanLimit = 'total' | 'betweenPauses'

export class ScanBudgetExceededError extends Error {}

/** The work that one root may cause, with all modules that it calls. */
export class ScanBudget {
  /** The directory that was read first, as messages name it. */
  root: string | undefined
  /** Where the scan was last, and so where it stopped once the budget is exceeded. */
  position: { readonly file: string; readonly line: number } | undefined
  readonly #maxSteps: number
  readonly #lookups = new Set<string>()
  #spent = 0
  #spentSincePause = 0
  #parts = 0
  #exceededLimit: ScanLimit | undefined

  constructor(maxSteps = MAX_STEPS) {
    this.#maxSteps = maxSteps
  }

  get isExceeded(): boolean {
    return this.#exceededLimit !== undefined
  }

  /** The limit that was exceeded first. */
  get exceededLimit(): ScanLimit | undefined {
    return this.#exceededLimit
  }

  get isCurrent(): boolean {
    return current.getStore() === this
  }

  /** Charges this budget for everything that `work` does, also after an `await`. */
  run<T>(work: () => T): T {
    return current.run(this, work)
  }

  /** Like `run`, for a result that other roots use too. It does not fail just because this root has little left. */
  async runShared<T>(work: () => Promise<T>): Promise<T> {
    const own = new ScanBudget()
    try {
      return await own.run(work)
    } finally {
      this.#exceededLimit ??= own.#exceededLimit
      this.chargeInBackground(own.#spent)
    }
  }

  /** Use `chargeScan`, which also protects the heap. */
  charge(steps: number): void {
    this.#spentSincePause += steps
    if (this.#spentSincePause > MAX_STEPS_BETWEEN_PAUSES) this.#exceededLimit ??= 'betweenPauses'
    this.chargeInBackground(steps)
    if (this.isExceeded) throw new ScanBudgetExceededError()
  }

  /** Counts work that does not block the process. The next `charge` fails if it was too much. */
  chargeInBackground(steps: number): void {
    this.#spent += steps
    if (this.#spent > this.#maxSteps + this.#parts * STEPS_PER_PART) this.#exceededLimit ??= 'total'
  }

  chargeLookup(name: string): void {
    if (this.#lookups.has(name)) return
    this.#lookups.add(name)
    this.chargeInBackground(SCAN_STEPS.lookup)
  }

  notePause(): void {
    this.#spentSincePause = 0
  }

  /** Adds room for a part that runs its own `init`, such as a unit of a Terragrunt stack. */
  extend(): void {
    this.#parts = Math.min(this.#parts + 1, MAX_PARTS)
  }
}

/** The budget of the root that is being read, if there is one. */
export function getCurrentScanBudget(): ScanBudget | undefined {
  return current.getStore()
}

/**
 * Counts work for the root that is being read, if there is one.
 * @throws ScanBudgetExceededError
 */
export function chargeScan(steps: number): void {
  stepsSinceHeapCheck += steps
  current.getStore()?.charge(steps)
}

/**
 * Lets other work run. A request can have thousands of roots, so their budgets alone do not protect the heap.
 * @throws MirrorError `OUT_OF_MEMORY`, or the signal's reason
 */
export async function pauseScan(scan: { readonly signal?: AbortSignal | undefined }): Promise<void> {
  await yieldToEventLoop(scan)
  current.getStore()?.notePause()
  if (stepsSinceHeapCheck < STEPS_BETWEEN_HEAP_CHECKS) return
  await assertHeapHasRoom('reading these configurations')
  stepsSinceHeapCheck = 0
}
