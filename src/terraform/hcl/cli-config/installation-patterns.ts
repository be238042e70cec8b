import { parseOrUndefined } from '../../../base/errors.ts'
import { displayHostname, type Hostname, parseHostname } from '../../protocol/hostname.ts'
import { parseProviderAddress } from '../../protocol/provider-address.ts'
import type { InstallationMethod } from './cli-config.ts'

/** An item of `include` or `exclude`; `*` stands for any name. */
export interface InstallationPattern {
  /** A host in the form of `parseHostname`, or `*`. */
  readonly hostname: string
  readonly namespace: string
  readonly type: string
}

/**
 * Parses `NAMESPACE/TYPE` or `HOST/NAMESPACE/TYPE` as clients do. Only `*` may follow a `*`. `registry` is the default
 * host. Returns the reason if clients reject the pattern.
 */
export function parseInstallationPattern(text: string, registry: string): InstallationPattern | string {
  const [type = '', namespace = '', host = registry, ...rest] = text.split('/').reverse()
  if (namespace === '' || rest.length > 0) return 'it has neither the form HOST/NAMESPACE/TYPE nor NAMESPACE/TYPE'
  const hostname = host === '*' ? host : readHost(host)
  if (hostname === undefined) return `${host} is not a host name`
  const address = readNames({ namespace, type })
  if (address === undefined) return 'names are made of letters, digits and single dashes'
  if ((hostname === '*' && namespace !== '*') || (namespace === '*' && type !== '*')) {
    return 'only * may follow a *'
  }
  return { hostname, namespace: namespace === '*' ? '*' : address.namespace, type: type === '*' ? '*' : address.type }
}

/** Clients also accept IP addresses, and a dot at the end. */
function readHost(text: string): string | undefined {
  const isAccepted = /^(?:[a-z\d-]+\.)+(?:[a-z\d-]*)(?::\d+)?$/i.test(text)
  return parseOrUndefined(() => parseHostname(text)) ?? (isAccepted ? text.toLowerCase() : undefined)
}

/** Unlike registries, clients reject underscores. */
function readNames({ namespace, type }: { namespace: string; type: string }) {
  const name = (text: string) => (text === '*' ? 'any' : text)
  const parts = { hostname: 'any.example', namespace: name(namespace), type: name(type) }
  return `${namespace}${type}`.includes('_') ? undefined : parseOrUndefined(() => parseProviderAddress(parts))
}

/** Decides which installation methods a client uses for a provider. */
export class InstallationMethodMatcher {
  readonly #registry: string
  readonly #parsed = new Map<string, InstallationPattern | string>()

  /** `registry` is the default host of patterns. */
  constructor(registry: string) {
    this.#registry = registry
  }

  /** Returns one provider of `hostname` for each case that the patterns of these methods distinguish. */
  sampleProviders(hostname: string, methods: readonly InstallationMethod[]): InstallationPattern[] {
    const patterns = methods.flatMap(({ include, exclude }) => this.#parse([...include, ...exclude]))
    const names = patterns.flatMap(({ namespace, type }) => [`${namespace}/${type}`, `${namespace}/*`])
    return [...new Set([...names, '*/*'])].map((name) => {
      const [namespace = '', type = ''] = name.split('/')
      return { hostname, namespace, type }
    })
  }

  /** Whether the client uses this method for the provider. `*` in `provider` is a name that no pattern mentions. */
  matches({ include, exclude }: InstallationMethod, provider: InstallationPattern): boolean {
    const isNamed = (texts: InstallationMethod['include']) => this.#parse(texts).some((each) => covers(each, provider))
    return !isNamed(exclude) && (include.length === 0 || isNamed(include))
  }

  #parse(texts: InstallationMethod['include']): InstallationPattern[] {
    return texts.flatMap(({ text }) => {
      const pattern = this.#parsed.get(text) ?? parseInstallationPattern(text, this.#registry)
      this.#parsed.set(text, pattern)
      return typeof pattern === 'string' ? [] : [pattern]
    })
  }
}

/** Leaves out patterns that another one includes. */
export function removeRedundantInstallationPatterns(patterns: readonly InstallationPattern[]): InstallationPattern[] {
  return patterns.filter((pattern) => !patterns.some((other) => other !== pattern && covers(other, pattern)))
}

/** Formats a pattern for a CLI configuration. */
export function formatInstallationPattern({ hostname, namespace, type }: InstallationPattern): string {
  return `${displayHostname(hostname as Hostname)}/${namespace}/${type}`
}

function covers(pattern: InstallationPattern, provider: InstallationPattern): boolean {
  return (['hostname', 'namespace', 'type'] as const).every(
    (part) => pattern[part] === '*' || pattern[part] === provider[part],
  )
}
