/** Evaluation is synchronous, so nested calls can share one set. Undefined if no caller wants to know. */
let used: Set<string> | undefined

/** Stands for the files of the runner, which can differ from the checkout. No variable has this name. */
export const RUNNER_FILES = '=files'

/** Records that the current evaluation depends on an environment variable of the machine that runs `init`. */
export function useRunnerVariable(name: string): void {
  used?.add(name)
}

/** Calls `compute`, and also returns the names of the environment variables that could change its result. */
export function trackRunnerVariables<T>(compute: () => T): {
  readonly value: T
  readonly variables: readonly string[]
} {
  const [outer, own] = [used, new Set<string>()]
  used = own
  try {
    const value = compute()
    return { value, variables: [...own] }
  } finally {
    used = outer
    own.forEach(useRunnerVariable)
  }
}
