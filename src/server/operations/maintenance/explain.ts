import type { Explanation, Fact } from '../../../admin-api/explain.ts'
import { redactUrl } from '../../../base/redaction.ts'
import type { Reloadable } from '../../../base/runtime/reloadable.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import {
  assertItemVersion,
  forAddress,
  formatItemAddress,
  type ItemAddress,
  parseItemAddress,
} from '../../../terraform/protocol/item-address.ts'
import { findProgram } from '../../../terraform/protocol/programs.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { Sources } from '../../mirror/upstreams.ts'
import type { View } from '../../mirror/view.ts'
import type { Kinds } from '../kinds/kind.ts'
import { type ExplainedList, explainList } from './explain-list.ts'
import { summarizeAddress, summarizeVersion } from './explanation-summary.ts'
import { nameVersions } from './fact.ts'

/**
 * A sealed origin's version list is never used. The text names only this origin, because in-house origins are not
 * sealed.
 */
const SEALED: ExplainedList = {
  listing: 'unknown',
  isStale: false,
  facts: [
    {
      about: 'policy',
      verdict: 'ok',
      text: 'This mirror is sealed: it does not contact this origin, and serves only its cached versions.',
    },
  ],
}

type OriginSettings = Partial<Record<'filesystem' | 'keys' | 'networkMirror', string | undefined>>

export interface ExplainParts {
  readonly settingsOf?: (hostname: Hostname) => OriginSettings | undefined
  readonly kinds: Kinds
  readonly sources: Sources
  readonly defaultHost: Hostname
  readonly now: () => number
  /** How long a list is used without querying the origin. Milliseconds. */
  readonly freshForMs: Reloadable<number>
}

/** Explains whether and why clients can use an item, without querying any origin. */
export class Explain {
  readonly #parts: ExplainParts

  constructor(parts: ExplainParts) {
    this.#parts = parts
  }

  /**
   * Explains a provider or module, or one version of it. The host of the address is optional.
   * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`, `STORAGE_FAILED`
   */
  async explain(view: View, addressText: string, versionText?: string): Promise<Explanation> {
    const item = parseItemAddress(addressText, this.#parts.defaultHost)
    const version = versionText === undefined ? undefined : assertItemVersion(item.kind, versionText)
    const address = formatItemAddress(item)
    const subject = { address, version: version ?? null }
    const { hostname } = item.address
    const isProgram = findProgram(address) !== undefined
    if (isProgram ? !view.servesPrograms?.() : !view.allowsOrigin(hostname)) {
      const remedy = isProgram ? '`programs: {}` to the configuration' : 'the host to `origins`'
      const text = `${address} is hidden: this mirror does not serve ${hostname}; its operator can add ${remedy}.`
      return {
        ...subject,
        summary: text,
        findings: [{ about: 'policy', verdict: 'hidden', text, code: 'ORIGIN_NOT_ALLOWED' }],
      }
    }
    const policy: Fact = { about: 'policy', verdict: 'ok', text: `This mirror serves the origin ${hostname}.` }
    const name = version === undefined ? address : `${address} ${version}`
    const { summary, facts } = await this.#explainServed(item, version)
    const text = describeOriginSource(this.#parts.settingsOf?.(hostname))
    const source: Fact[] = text === undefined ? [] : [{ about: 'origin', verdict: 'ok', text }]
    return { ...subject, summary: `${name} ${summary}.`, findings: [policy, ...source, ...facts] }
  }

  async #explainServed(item: ItemAddress, version: Version | undefined): Promise<{ summary: string; facts: Fact[] }> {
    const { kinds, sources, now, freshForMs } = this.#parts
    const operations = forAddress(kinds, item)
    const isSealed = sources.isSealed(item.address.hostname)
    const list = isSealed
      ? SEALED
      : explainList(await operations.peekList(), version, { now: now(), freshForMs: freshForMs() })
    const general = (await operations.explainAddress?.()) ?? []
    if (version === undefined) {
      const cached = await operations.cachedVersions()
      const summary = summarizeAddress(list, cached.length, isSealed)
      return { summary, facts: [...list.facts, ...general, explainVersions(cached)] }
    }
    const explained = await operations.explainVersion(version)
    const isWithheld = list.listing !== 'listed' && sources.parentOf?.(item.address.hostname)
    const summary = isWithheld
      ? 'is not served until the parent lists it'
      : summarizeVersion({ list, ...explained }, isSealed)
    return { summary, facts: [...list.facts, ...explained.facts, ...general] }
  }
}

function explainVersions(cached: readonly Version[]): Fact {
  if (cached.length === 0) return { about: 'archive', verdict: 'missing', text: 'No version is cached.' }
  return { about: 'archive', verdict: 'ok', text: `Cached: ${nameVersions(cached)}.` }
}

/** Where the content of an origin comes from. Undefined for a registry. */
function describeOriginSource({ filesystem, keys, networkMirror }: OriginSettings = {}): string | undefined {
  if (networkMirror !== undefined) {
    return `Its providers come from the network mirror ${redactUrl(networkMirror)}, whose hashes are unsigned. Clients of the registry protocol get them signed with this mirror's key.`
  }
  if (filesystem === undefined) return undefined
  const signer =
    keys === undefined ? 'The mirror signs its providers' : `Its providers must be signed by a key in ${keys}`
  return `It is an in-house origin with the directory ${filesystem}. ${signer}.`
}
