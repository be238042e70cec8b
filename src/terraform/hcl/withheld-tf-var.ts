import { HclNotConstantError } from './value.ts'

/** Begins the name of an environment variable that sets an input variable. */
export const TF_VAR_PREFIX = 'TF_VAR_'

/** Stands for an unsent value of an exported variable, `-var` or feature flag. A real value cannot have a NUL. */
export const WITHHELD_TF_VAR_VALUE = '\0withheld'

export function createWithheldTfVarError(name: string): HclNotConstantError {
  return new HclNotConstantError(
    `${name} is exported, but warm did not send its value, because it may be a secret`,
    `If it is no secret, pass --env ${name}="$${name}". Move credentials out of the source, such as into git's configuration.`,
  )
}
