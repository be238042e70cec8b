import { createHash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import { withEventLoopYields } from '../../../base/concurrency/event-loop.ts'
import { ResourceBudget } from '../../../base/concurrency/resource-budget.ts'
import { hasErrorCode } from '../../../base/errors.ts'
import type { LimitedProcess } from '../../../base/limited-process/limited-process.ts'
import type { ExceededLimit, TaskFiles } from '../../../base/limited-process/messages.ts'
import type { Log } from '../../../base/log.ts'
import type { ModuleInterface } from '../../../terraform/hcl/module-interface.ts'
import type { ModuleCallsResult } from './module-calls.ts'

/** For the process of `ModuleReader`. */
export const MODULE_READER_LIMITS = { cpuMs: 5_000, memoryMb: 256, replyMs: 30_000, idleMs: 60_000 }
/** How long work waits for its turn. */
const MAX_WAIT_MS = 10_000
/** Then a module is tried again, because a faster machine or a newer release may be able to read it. */
export const MODULE_REFUSAL_MS = 24 * 3_600_000

const EXCEEDED: Readonly<Record<ExceededLimit, string>> = {
  cpu: `reading it takes more than ${MODULE_READER_LIMITS.cpuMs / 1_000} seconds of CPU time`,
  memory: `reading it takes more than ${MODULE_READER_LIMITS.memoryMb} MB of memory`,
  size: 'it is too large or too complex',
}

/** The program `startup/module-reader-process.ts` performs these. */
export type ModuleReaderTask =
  { readonly kind: 'calls'; readonly subfolder: string } | { readonly kind: 'interface' } | { readonly kind: 'readme' }

/** Why a module was not read. `problem` is a clause. It is lasting if the module itself is the cause. */
export interface ModuleReadFailure {
  readonly problem: string
  readonly isLasting: boolean
}

export type ModuleReadResult<T> = { readonly value: T } | ModuleReadFailure

export interface ModuleReaderParts {
  readonly process: Pick<LimitedProcess<ModuleReaderTask>, 'run'>
  readonly log: Log
}

/**
 * Reads the files of modules for pages and listings, one task at a time, in a process with limits. Every result has a
 * bounded size. Files that exceeded a limit are refused without another attempt. The methods reject only at shutdown.
 */
export class ModuleReader {
  readonly #parts: ModuleReaderParts
  readonly #queue = createModuleReadQueue()
  /** By the digest of a task and its files. */
  readonly #refused = new LRUCache<string, ModuleReadFailure>({ max: 1_000, ttl: MODULE_REFUSAL_MS })

  constructor(parts: ModuleReaderParts) {
    this.#parts = parts
  }

  /** What Terraform installs for the published directories of the module in `subfolder`. `name` is for the log. */
  readCalls(name: string, files: TaskFiles, subfolder: string): Promise<ModuleReadResult<ModuleCallsResult>> {
    return this.#run(name, { kind: 'calls', subfolder }, files)
  }

  /** `files` are those of one directory, by name. */
  readInterface(name: string, files: TaskFiles): Promise<ModuleReadResult<ModuleInterface>> {
    return this.#run(name, { kind: 'interface' }, files)
  }

  /** Returns sanitized HTML. */
  renderReadme(name: string, markdown: string): Promise<ModuleReadResult<string>> {
    return this.#run(name, { kind: 'readme' }, new Map([['README.md', markdown]]))
  }

  async #run<T>(name: string, task: ModuleReaderTask, files: TaskFiles): Promise<ModuleReadResult<T>> {
    const key = await digestTask(task, files)
    const attempt = async (): Promise<ModuleReadResult<T>> => {
      const outcome = await this.#parts.process.run(task, files)
      if (outcome.kind === 'done') return { value: outcome.value as T }
      const { kind, ...fields } = outcome
      this.#parts.log.warn({ module: name, part: task.kind, ...fields }, 'could not read a module for display')
      if (outcome.kind === 'failed')
        return { problem: `the process that reads modules ${outcome.reason}; try again`, isLasting: false }
      const refusal = { problem: EXCEEDED[outcome.limit], isLasting: true }
      this.#refused.set(key, refusal)
      return refusal
    }
    return this.#refused.get(key) ?? (await this.#queue(async () => this.#refused.get(key) ?? (await attempt())))
  }
}

export function toModuleCallsResult(result: ModuleReadResult<ModuleCallsResult>): ModuleCallsResult {
  return 'value' in result ? result.value : { calls: null, problem: result.problem }
}

/** Runs one piece of work at a time. Work that waits too long for its turn is not run. */
export function createModuleReadQueue(): <T>(work: () => Promise<T>) => Promise<T | ModuleReadFailure> {
  const turns = new ResourceBudget({ name: 'modules being read', total: 1, maxWaitMs: MAX_WAIT_MS })
  return async (work) => {
    using turn = await turns.acquire().catch((error: unknown) => {
      if (!hasErrorCode(error, 'OVERLOADED')) throw error
      return undefined
    })
    if (turn === undefined) return { problem: 'the mirror is busy reading other modules; try again', isLasting: false }
    return await work()
  }
}

async function digestTask(task: ModuleReaderTask, files: TaskFiles): Promise<string> {
  const hash = createHash('sha256').update(JSON.stringify(task))
  for await (const [path, text] of withEventLoopYields(files))
    hash.update(JSON.stringify([path, text?.length])).update(text ?? '')
  return hash.digest('hex')
}
