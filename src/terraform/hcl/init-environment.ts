import type { HclValue } from './value.ts'
import type { VariableTypeConstraint } from './variable-types.ts'
import { TF_VAR_PREFIX } from './withheld-tf-var.ts'

/**
 * The environment variables of `init`. `get` counts as a use of the value, and throws `HclNotConstantError` for a
 * value that was withheld. The optional methods are for an implementation that decides what to send.
 */
export interface InitEnvironment extends ReadonlyMap<string, string> {
  /** `fallback` is the default that the reader has for the variable. */
  get(name: string, fallback?: HclValue): string | undefined
  /** Like `type.read` for the value of `name`, but only the members that are read count as used. */
  readTyped?(name: string, type: VariableTypeConstraint): HclValue | undefined
  /** Calls `evaluate`, and learns which variables end up in the source. */
  trackSource?(evaluate: () => string): string
  /** Calls `compute` with every exported variable withheld. For work that can do without them. */
  withholdDuring?<T>(compute: () => T): T
}

/**
 * The value that `TF_VAR_…` gives an input variable; undefined if it is not set.
 * @throws HclNotConstantError
 */
export function readTfVar(
  environment: InitEnvironment | undefined,
  variable: string,
  type: VariableTypeConstraint,
): HclValue | undefined {
  const name = TF_VAR_PREFIX + variable
  if (environment?.readTyped) return environment.readTyped(name, type)
  const text = environment?.get(name)
  return text === undefined ? undefined : type.read(text)
}

/**
 * Evaluates the source of a module, unit or stack. Every source must pass through here, or a secret in it may be sent.
 * @throws HclNotConstantError
 */
export function evaluateSource(environment: InitEnvironment | undefined, evaluate: () => string): string {
  return environment?.trackSource ? environment.trackSource(evaluate) : evaluate()
}
