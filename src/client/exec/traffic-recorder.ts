import type { IncomingMessage } from 'node:http'
import { pluralize } from '../../base/plural.ts'
import { hasGitSourcePrefix } from '../../terraform/protocol/repository-address.ts'
import type { ClientHttpRequest } from '../http-request.ts'
import { CLIENT_COMMAND_USER_AGENT } from '../mirror-connection.ts'
import {
  findItemAddressInExecRequestPath,
  getWarmListLineAddress,
  parseRegistryDownloadPath,
  requestPathToWarmListLine,
} from './request-paths.ts'
import { formatExecSummary, type NoticeSubject, type RejectedMirrorRequest, type SkippedProvider } from './summary.ts'

/** A provider, module or repository that a failed client required. */
export interface ExecFailedInitRequirement {
  /** The full address, or `git::https://HOST/PATH`. */
  readonly address: string
  /** A version, a constraint or a git ref. Empty for any release. */
  readonly version: string
  readonly platform?: string
  /** The called directory of a module or repository. */
  readonly directory?: string
  /** The providers that the client would have requested from the mirror after this module. */
  readonly next?: readonly ExecFailedInitRequirement[]
  /** The hashes in the lock file, if they may all be for other platforms. */
  readonly hashes?: readonly string[]
  /** Where the version is required, as `FILE:LINE`. */
  readonly places?: readonly string[]
}

/** What happened around one `init`, or one run of Terragrunt. Items are lines for `warm --from-file`. */
export interface ExecInitRunSummary {
  /** Providers that were offered unpacked. `verifier` is the absolute path of a lock file, or else a phrase. */
  readonly prepared?: readonly { readonly item: string; readonly verifier: string }[]
  readonly skipped?: readonly SkippedProvider[]
  /** What is installed afterwards and comes from the mirror, also if no request was needed. */
  readonly installed?: readonly string[]
  /** The part of `installed` that was not there before. */
  readonly added?: readonly string[]
  /** Providers from a plugin cache that the mirror has allowed or banned. */
  readonly checked?: readonly string[]
  /** Registry modules whose Git LFS files came from their origin. */
  readonly withLfs?: readonly string[]
  /** What cannot be redirected, each with its reason. */
  readonly bypassed?: readonly string[]
  /** Only if `init` or Terragrunt failed. */
  readonly needs?: readonly ExecFailedInitRequirement[]
}

/** What one command got from the mirror, and what it did not get. */
export class ExecTrafficRecorder {
  readonly #mirror: string
  readonly #seesClient: boolean
  /** The addresses that clients requested from the forwarder, in lowercase and without versions. */
  readonly #requested = new Set<string>()
  /** For each item, whether the mirror had to download it. */
  readonly #served = new Map<string, boolean>()
  /** The repositories and modules that the mirror served although it could not refresh them. */
  readonly #stale = new Set<string>()
  readonly #used = new Set<string>()
  /** For each item, the key or lock file that verified it first. */
  readonly #prepared = new Map<string, string>()
  readonly #skipped: SkippedProvider[] = []
  /** By text. */
  readonly #bypassed = new Map<string, NoticeSubject>()
  /** By message. */
  readonly #rejections = new Map<string, RejectedMirrorRequest>()
  readonly #requirements: ExecFailedInitRequirement[] = []
  /** The versions that clients requested, and that the mirror did not find. */
  readonly #misses: ExecFailedInitRequirement[] = []
  /** By text. */
  readonly #explanations = new Map<string, NoticeSubject>()

  /**
   * `mirror` is the name in the summary. `seesClient` means that the command is a client, so it cannot bypass the
   * mirror unnoticed.
   */
  constructor(mirror: string, { seesClient = false } = {}) {
    this.#mirror = mirror
    this.#seesClient = seesClient
  }

  /** Records a request from a client or git that has reached the forwarder. */
  recordRequest(path: string): void {
    const name = findItemAddressInExecRequestPath(path)
    if (name !== undefined) this.#requested.add(name)
  }

  recordResponse(path: string, { headers }: ClientHttpRequest, response: IncomingMessage): void {
    const item = requestPathToWarmListLine(path)
    // HEAD counts too: some clients send it first, and then it is the request that starts the download.
    if (item === undefined || (response.statusCode ?? 500) >= 300) return
    const outcome = String(response.headers['terramirror-cache'])
    // The files of a provider or a program never change.
    if (outcome === 'stale' && item.startsWith('module ')) this.#stale.add(item)
    const isDownloaded = ['miss', 'coalesced'].includes(outcome)
    this.#served.set(item, isDownloaded || (this.#served.get(item) ?? false))
    // A lock file may name providers that nothing needs any more.
    if ((headers?.['user-agent'] ?? CLIENT_COMMAND_USER_AGENT) !== CLIENT_COMMAND_USER_AGENT) this.#used.add(item)
  }

  recordRejection(path: string, rejection: Omit<RejectedMirrorRequest, 'name'>): void {
    this.#rejections.set(rejection.message, { ...rejection, name: findItemAddressInExecRequestPath(path) })
  }

  /** Records a client's request that got a 404. Terragrunt requests a module version without a list or `init`. */
  recordNotFound(path: string): void {
    const requirement = parseRegistryDownloadPath(path)
    if (requirement) this.#misses.push(requirement)
  }

  /** Adds a cause of the failure. In the summary, it replaces that address's 404s and errors of the same code. */
  addExplanation(address: string, text: string, code?: string): void {
    this.#explanations.set(text, { name: getWarmListLineAddress(address), code })
  }

  recordBypass(name: string, reason?: string, code?: string): void {
    this.#bypassed.set(reason === undefined ? name : `${name} (${reason})`, {
      name: getWarmListLineAddress(name),
      code,
    })
  }

  recordSkip(reason: string): void {
    this.#skipped.push({ reason })
  }

  /** Call it after the last request, because an item that was installed without any has bypassed the mirror. */
  addReport({
    prepared = [],
    skipped = [],
    installed = [],
    added = [],
    checked = [],
    withLfs = [],
    bypassed = [],
    needs = [],
  }: ExecInitRunSummary): void {
    this.#requirements.push(...needs)
    for (const text of bypassed) this.recordBypass(text)
    for (const source of withLfs) this.recordBypass(source, 'for its Git LFS files')
    for (const item of checked) this.#requested.add(getWarmListLineAddress(item))
    for (const name of added.map(getWarmListLineAddress)) if (!this.#requested.has(name)) this.recordBypass(name)
    for (const { item, verifier } of prepared) {
      if (!this.#prepared.has(item)) this.#prepared.set(item, verifier)
      if (!this.#served.has(item)) this.#served.set(item, false)
    }
    this.#skipped.push(...skipped)
    for (const item of installed) this.#used.add(item)
  }

  /** The number of items that the mirror did not have yet. */
  get downloads(): number {
    return [...this.#served.values()].filter(Boolean).length
  }

  /** What the command used, as sorted lines for `warm --from-file`. */
  listUsed(): string[] {
    return [...this.#used].sort()
  }

  /**
   * The distinct requirements that may have made the command fail. A client that failed for another reason, such as its
   * backend or a syntax error, has not requested its providers, or not yet their archives.
   */
  listRequirements(): ExecFailedInitRequirement[] {
    const missing = new Set([...this.#rejections.values()].flatMap(({ status, name }) => (status === 404 ? name : [])))
    const reported = this.#requirements
      // The mirror must not learn of a repository that git fetched from its host.
      .filter(({ address }) =>
        hasGitSourcePrefix(address)
          ? this.#served.has(`module ${address}`) || missing.has(getWarmListLineAddress(address))
          : this.#requested.has(getWarmListLineAddress(address)),
      )
      .map((requirement) =>
        this.#used.has(`${requirement.address} ${requirement.version} ${requirement.platform}`)
          ? requirement
          : { ...requirement, hashes: [] },
      )
    return dedupeExecFailedInitRequirements([...this.#misses, ...reported])
  }

  /** What the user must know, even with `--quiet`. */
  listExplanations(): string[] {
    const stale = Array.from(this.#stale, (item) => item.slice('module '.length)).sort()
    const warning = `the mirror could not refresh ${stale.join(', ')}, so recent commits and tags may be missing. The mirror's log has the cause.`
    return [...(stale.length > 0 ? [warning] : []), ...this.#explanations.keys()]
  }

  summarize({ hasFailed }: { hasFailed: boolean }): string {
    const { downloads } = this
    const hits = [...this.#served].filter(([item, isDownloaded]) => !isDownloaded && !this.#stale.has(item))
    const counts = [pluralize(hits.length, 'cache hit'), pluralize(downloads, 'download')]
    if (this.#stale.size > 0) counts.push(`${this.#stale.size} stale`)
    if (this.#prepared.size > 0) counts.push(`${pluralize(this.#prepared.size, 'provider')} prepared`)
    const isUnused = this.#requested.size + this.#served.size === 0
    const headline = isUnused
      ? `nothing was requested from ${this.#mirror}${this.#seesClient ? '' : '; if the command downloaded anything, it bypassed the mirror'}`
      : `${counts.join(', ')} through ${this.#mirror}`
    return formatExecSummary(headline, {
      hasFailed,
      prepared: this.#prepared,
      skipped: this.#skipped,
      bypassed: this.#bypassed,
      rejections: [...this.#rejections.values()],
      explanations: this.#explanations,
      requirements: this.#requirements,
    })
  }
}

/** Merges duplicates. */
export function dedupeExecFailedInitRequirements(
  requirements: readonly ExecFailedInitRequirement[],
): ExecFailedInitRequirement[] {
  const toKey = ({ address, version, directory = '', platform = '', hashes = [] }: ExecFailedInitRequirement) =>
    `${getWarmListLineAddress(address)} ${version} ${directory} ${platform} ${hashes}`
  return [...Map.groupBy(requirements, toKey).values()].flatMap((same) =>
    same.slice(-1).map((requirement) => ({ ...requirement, next: same.flatMap(({ next = [] }) => next) })),
  )
}
