/** What one task may use. */
export interface TaskLimits {
  /** Unlike elapsed time, this does not grow while the machine is busy or suspended. */
  readonly cpuMs: number
  /** The resident memory of the whole process. */
  readonly memoryMb: number
}

/** The only argument of the process, as JSON. */
export interface LimitedProcessSettings extends TaskLimits {
  readonly parentPid: number
}

/** The input of a task, by path. An undefined text stands for a file that is too large to read. */
export type TaskFiles = ReadonlyMap<string, string | undefined>

/** The files of a task are sent first, one in each message, so that no message blocks the parent for long. */
export type LimitedProcessRequest<Task> =
  | { readonly kind: 'file'; readonly path: string; readonly text: string | undefined }
  | { readonly kind: 'run'; readonly id: number; readonly task: Task }

/** `size` is a RangeError: too much nesting, or too large a value. */
export type ExceededLimit = 'cpu' | 'memory' | 'size'

export type TaskOutcome =
  | { readonly kind: 'done'; readonly value: unknown }
  /** The input is the cause, so the same task would fail again. */
  | { readonly kind: 'exceeded'; readonly limit: ExceededLimit }
  /** Says nothing about the input. `reason` continues "the process", and `detail` is for the log. */
  | { readonly kind: 'failed'; readonly reason: string; readonly detail?: string | undefined }

export interface LimitedProcessReply {
  readonly outcome: TaskOutcome
  /** The resident memory after the task. */
  readonly memoryMb: number
}

/** Tells the watchdog which task is running, and the CPU time that the process had used before. Null ends the task. */
export type WatchedTask = { readonly id: number; readonly cpuMsBefore: number } | null

/** The line that the watchdog writes to standard error before it kills the process. */
export function formatWatchdogVerdict(id: number, limit: ExceededLimit): string {
  return `task ${id} exceeded its limit: ${limit}\n`
}
