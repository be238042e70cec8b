import type { HclValue } from '../../terraform/hcl/value.ts'
import { createWithheldTfVarError, WITHHELD_TF_VAR_VALUE } from '../../terraform/hcl/withheld-tf-var.ts'

/** These choose the client and its registry, as `--for` does, so they count only if `get_env` has a default for one. */
const CLIENT_SETTING = /^(?:TG_TF_PATH|TERRAGRUNT_TFPATH|TG_TF_DEFAULT_REGISTRY_HOST)$/
/** No secret, and every pipeline exports some, such as `CI=true`. Withholding them would fail correct warms. */
const SWITCH_VALUE = /^(?:true|false|0|1|)$/i
/** A call with a default. The second group is that default, if it is a plain string. */
const GET_ENV_CALL = /\bget_env\(\s*"(\w+)"\s*,\s*(?:"([^"\\$%]*)"\s*\))?/g
/** The API's limit. */
const MAX_NAME_LENGTH = 256

/**
 * The exported variables that only Terragrunt's `get_env` can read. Any of them may be a secret, so a value is unknown
 * unless it is a switch, or the default that the call has anyway.
 */
export class GetEnvVariables {
  readonly #values: ReadonlyMap<string, string>
  readonly #read = new Set<string>()
  /** The scan went on without these values. With them, the mirror would look for files that were not sent. */
  readonly #denied = new Set<string>()

  constructor(exported: readonly (readonly [name: string, value: string])[]) {
    this.#values = new Map(exported)
  }

  has(name: string): boolean {
    return this.#values.has(name) && !CLIENT_SETTING.test(name)
  }

  /** @throws HclNotConstantError if the value may be a secret */
  get(name: string, fallback: HclValue | undefined): string | undefined {
    const value = this.#values.get(name)
    if (value === undefined) return undefined
    if (CLIENT_SETTING.test(name)) return fallback === undefined ? undefined : value
    this.#read.add(name)
    if (SWITCH_VALUE.test(value) || value === fallback) return value
    this.#denied.add(name)
    throw createWithheldTfVarError(name)
  }

  /** Has every name, because the files of a remote unit may read any variable, and must then not use a default. */
  redacted(sentFiles: readonly string[]): Record<string, string> {
    const calls = sentFiles.flatMap((text) => [...text.matchAll(GET_ENV_CALL)])
    const callsByName = Map.groupBy(calls, ([, name]) => name)
    const isSendable = (name: string, value: string) => {
      if (value === '' || CLIENT_SETTING.test(name)) return true
      if (SWITCH_VALUE.test(value)) return this.#read.has(name) || callsByName.has(name)
      const isWrittenDefault = callsByName.get(name)?.some(([, , fallback]) => fallback === value)
      return isWrittenDefault && !this.#denied.has(name)
    }
    const named = [...this.#values]
      .filter(([name]) => name.length <= MAX_NAME_LENGTH || this.#read.has(name))
      .filter(([name]) => !CLIENT_SETTING.test(name) || callsByName.has(name))
    return Object.fromEntries(
      named.map(([name, value]) => [name, isSendable(name, value) ? value : WITHHELD_TF_VAR_VALUE]),
    )
  }
}
