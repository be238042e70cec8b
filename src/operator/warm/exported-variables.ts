import { getOrCompute } from '../../base/get-or-compute.ts'
import type { InitEnvironment } from '../../terraform/hcl/init-environment.ts'
import { trackRunnerVariables, useRunnerVariable } from '../../terraform/hcl/runner-variables.ts'
import { UsedMemberTracker } from '../../terraform/hcl/used-members.ts'
import { HclNotConstantError, type HclValue, tryEvaluateHcl } from '../../terraform/hcl/value.ts'
import type { VariableTypeConstraint } from '../../terraform/hcl/variable-types.ts'
import { createWithheldTfVarError, TF_VAR_PREFIX, WITHHELD_TF_VAR_VALUE } from '../../terraform/hcl/withheld-tf-var.ts'
import { GetEnvVariables } from './get-env-variables.ts'
import { listVariablesInUrlCredentials, splitSourceCredentials } from './source-credentials.ts'

/** The API's limit. */
const MAX_VALUE_LENGTH = 4_096
/** A URL with a password, anywhere in a text. */
const URL_WITH_PASSWORD = /:\/\/[^\s/@:]*:[^\s/@]+@/

/**
 * The environment in which the command scans: the variables of `--env`, over the exported ones. Those often hold
 * secrets, so it learns which of them the mirror needs.
 */
export class ExportedVariableTracker extends Map<string, string> implements InitEnvironment {
  readonly #given: Readonly<Record<string, string>>
  readonly #exported: ReadonlyMap<string, string>
  readonly #others: GetEnvVariables
  readonly #sensitive = new Set<string>()
  readonly #usedAsText = new Set<string>()
  readonly #usedAsCollection = new Map<string, HclValue>()
  readonly #members = new UsedMemberTracker()
  /** The variables that each source depends on. */
  readonly #sources = new Map<string, Set<string>>()
  /** The variables of sources that cannot be evaluated. They may be part of the credentials. */
  readonly #inUnknownSources = new Set<string>()
  #isWithholding = false

  constructor(given: Readonly<Record<string, string>>, processEnvironment: NodeJS.ProcessEnv) {
    const exported = Object.entries(processEnvironment).flatMap(([name, value = '']) =>
      Object.hasOwn(given, name) ? [] : [[name, value] as const],
    )
    const { inputs = [], others = [] } = Object.groupBy(exported, ([name]) =>
      name.startsWith(TF_VAR_PREFIX) ? 'inputs' : 'others',
    )
    super([...inputs, ...Object.entries(given)])
    this.#given = given
    this.#exported = new Map(inputs)
    this.#others = new GetEnvVariables(others)
  }

  /** True if the value of any exported `TF_VAR_…` was read. */
  get isUsed(): boolean {
    return [...this.#exported.keys()].some((name) => this.#usedAsText.has(name) || this.#usedAsCollection.has(name))
  }

  override has(name: string): boolean {
    return super.has(name) || this.#others.has(name)
  }

  override get(name: string, fallback?: HclValue): string | undefined {
    if (this.#isWithholding && this.#exported.has(name)) throw createWithheldTfVarError(name)
    useRunnerVariable(name)
    this.#usedAsText.add(name)
    return super.get(name) ?? this.#others.get(name, fallback)
  }

  readTyped(name: string, type: VariableTypeConstraint): HclValue | undefined {
    const text = super.get(name)
    if (text === undefined) return undefined
    useRunnerVariable(name)
    if (type.isSensitive) this.#sensitive.add(name)
    const value = type.read(text)
    if (typeof value === 'object') return getOrCompute(this.#usedAsCollection, name, () => this.#members.track(value))
    this.#usedAsText.add(name)
    return value
  }

  trackSource(evaluate: () => string): string {
    const { value: source, variables } = trackRunnerVariables(() => tryEvaluateHcl(evaluate))
    const isUnknown = source instanceof HclNotConstantError
    const names = isUnknown ? this.#inUnknownSources : getOrCompute(this.#sources, source, () => new Set())
    for (const name of variables) names.add(name)
    if (isUnknown) throw source
    return source
  }

  withholdDuring<T>(compute: () => T): T {
    this.#isWithholding = true
    try {
      return compute()
    } finally {
      this.#isWithholding = false
    }
  }

  /**
   * The variables to send. An exported variable has its value only if that was used, and cannot be part of a source's
   * credentials. Credentials that are written in `sentFiles` do not come from a variable.
   */
  redacted(
    sentFiles: readonly string[],
    { hasTerragrunt }: { readonly hasTerragrunt: boolean },
  ): Record<string, string> {
    const isWritten = new Map<string, boolean>()
    const isComputed = (part: string) =>
      !getOrCompute(isWritten, part, () => sentFiles.some((text) => text.includes(part)))
    const sources = Array.from(this.#sources, ([source, variables]): TrackedSource => {
      const { credentials, rest } = splitSourceCredentials(source)
      return { variables, rest, credentials: credentials.filter(isComputed) }
    })
    const inUrls = new Set(sentFiles.flatMap(listVariablesInUrlCredentials))
    const exported = Array.from(this.#exported, ([name, text]) => {
      const isSecret = this.#sensitive.has(name) || inUrls.has(name)
      const used = isSecret && text !== '' ? undefined : this.#formatUsedPart(name, text)
      const isSendable =
        used !== undefined && used.length <= MAX_VALUE_LENGTH && !this.#mayBeSecret(name, used, sources)
      return [name, isSendable ? used : WITHHELD_TF_VAR_VALUE]
    })
    const others = hasTerragrunt ? this.#others.redacted(sentFiles) : {}
    return { ...others, ...Object.fromEntries(exported), ...this.#given }
  }

  #formatUsedPart(name: string, text: string): string | undefined {
    if (this.#usedAsText.has(name)) return text
    return this.#usedAsCollection.has(name) ? this.#members.format(this.#usedAsCollection.get(name)) : undefined
  }

  /** A function such as `replace` can change a value, so it is only harmless where it shows outside the credentials. */
  #mayBeSecret(name: string, value: string, sources: readonly TrackedSource[]): boolean {
    if (value === '') return false
    if (URL_WITH_PASSWORD.test(value)) return true
    if (sources.some(({ credentials }) => credentials.some((part) => part.includes(value)))) return true
    const dependent = sources.filter(({ variables }) => variables.has(name))
    const showsValue = ({ rest }: TrackedSource) => rest.includes(value)
    if (this.#inUnknownSources.has(name) && !dependent.some(showsValue)) return true
    return dependent.some((source) => source.credentials.length > 0 && !showsValue(source))
  }
}

interface TrackedSource {
  readonly variables: ReadonlySet<string>
  /** Only those that an expression has computed. */
  readonly credentials: readonly string[]
  readonly rest: string
}
