import { HclNotConstantError } from './value.ts'

/** Begins the name of an environment variable that sets an input variable. */
export const TF_VAR_PREFIX = 'TF_VAR_'

/** Stands for the value of an exported `TF_VAR_…` that was not sent. A real value cannot have a NUL. */
export const WITHHELD_TF_VAR_VALUE = '\0withheld'

export function isWithheldTfVar(name: string, value: string | undefined): boolean {
  return name.startsWith(TF_VAR_PREFIX) && value === WITHHELD_TF_VAR_VALUE
}

export function createWithheldTfVarError(name: string): HclNotConstantError {
  return new HclNotConstantError(
    `${name} is exported, but warm did not send its value, because it may be a secret`,
    `If it is no secret, pass --env ${name}="$${name}". Move credentials out of the source, such as into git's configuration.`,
  )
}
