import { hasErrorCode, MirrorError } from '../../base/errors.ts'
import { formatBanNotice } from '../../terraform/protocol/ban-reason.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import {
  formatItemAddress,
  type ItemAddress,
  type ItemSelector,
  type ItemVersion,
} from '../../terraform/protocol/item-address.ts'
import { findMirroredProgramByAddress, type MirroredProgram } from '../../terraform/protocol/programs.ts'
import { formatRepositoryAddress, type RepositoryAddress } from '../../terraform/protocol/repository-address.ts'
import type { Version } from '../../terraform/protocol/versions/version.ts'
import type { VersionConstraint } from '../../terraform/protocol/versions/version-constraint.ts'
import { type DisclosedBan, findDisclosedBan } from '../policy/disclosed-bans.ts'
import { formatPolicyViolation, isViolationEnforced, type PolicyViolation } from '../policy/policy.ts'
import type { RequestContext, ValueWithCacheOutcome } from './request-context.ts'
import { HiddenByPolicy } from './visibility/not-found-errors.ts'

/** What a caller may see. It is the first argument of every client use case, and is checked only on entry. */
export interface CallerAccessView {
  /** Part of the cache key of rendered responses. */
  readonly id: string
  /** False for the hosts of programs, so that code must opt in to treating a program as a provider. */
  readonly allowsOrigin: (hostname: Hostname) => boolean
  readonly servesPrograms?: (() => boolean) | undefined
  /** At the built-in mirror, because `exec` sends git to the host after any other error. */
  readonly revealsBans?: boolean
  /** Undefined if no policy applies. */
  readonly filter?: CallerPolicyFilter | undefined
}

/** How to fetch a response that lists versions, and how to remove versions from it. */
export interface FilterableVersionList<Document> {
  readonly get: () => Promise<ValueWithCacheOutcome<Document>>
  readonly getVersions: (document: Document) => readonly Version[]
  /** `notices` tell users when versions that are too new will appear, and give the reasons of bans. */
  readonly filter: (document: Document, visible: ReadonlySet<Version>, notices: readonly string[]) => Document
}

/**
 * Applies the policies of a view. A hidden item fails with the same error as an item that does not exist, unless its
 * ban has a reason.
 */
export interface CallerPolicyFilter {
  /** Whether anything can be hidden, or the policies only report. */
  readonly isEnforced: boolean
  list<Document>(
    item: ItemAddress,
    context: RequestContext,
    listing: FilterableVersionList<Document>,
  ): Promise<ValueWithCacheOutcome<Document>>
  /** Runs `work` if the version is visible. Without `context`, no origin is queried for it. */
  version<T>(
    item: ItemVersion,
    context: RequestContext | undefined,
    work: () => Promise<ValueWithCacheOutcome<T>>,
  ): Promise<ValueWithCacheOutcome<T>>
  allowsRepository(address: RepositoryAddress): boolean
  /** The policy violations of a repository. Unlike `allowsRepository`, it reports nothing. */
  evaluateRepository(address: RepositoryAddress): PolicyViolation[]
  /** The same for a provider or module as a whole. */
  evaluateAddress(item: ItemAddress): PolicyViolation[]
  /** The parts of a git host's pattern that the policies include. Ignores exclusions, and reports nothing. */
  narrowRepositories(host: string, pattern: string): string[]
  /** False if a provider, module or program is hidden as a whole. Reports nothing. */
  allowsAddress(item: ItemAddress): boolean
  /** True if a ban covers the address, or the version if one is given. Needs no stored data, and reports nothing. */
  isBanned(item: ItemSelector): boolean
  /** Like `isBanned`, but finds a ban whose reason the caller may read. */
  findDisclosedBan(item: ItemSelector): DisclosedBan | undefined
  /** The part of a constraint that the name and version rules allow, or undefined if none. Reports nothing. */
  narrowConstraint(item: ItemAddress, constraint: VersionConstraint): VersionConstraint | undefined
  /** The policy violations of each version, based on cached data. Contacts no origin and reports nothing. */
  evaluateVersions(item: ItemAddress, versions: readonly Version[]): Promise<Map<Version, PolicyViolation[]>>
}

/** @throws MirrorError `ORIGIN_NOT_ALLOWED` */
export function assertOriginAllowed(view: CallerAccessView, hostname: Hostname): void {
  if (view.allowsOrigin(hostname)) return
  const remedy = `add the host to "origins"${view.filter?.isEnforced ? ', and to your policy' : ''}`
  const message = `this mirror does not serve ${hostname}; its operator can ${remedy}. "origins" must then list the public registries too`
  throw new MirrorError('ORIGIN_NOT_ALLOWED', message, { hostname })
}

/** @throws MirrorError `ORIGIN_NOT_ALLOWED` */
export function assertProgramDownloadsEnabled(
  view: CallerAccessView,
  { name, address: { hostname } }: MirroredProgram,
): void {
  if (view.servesPrograms?.()) return
  const message = `this mirror does not serve ${name}; its operator can add "programs: {}" to the configuration`
  throw new MirrorError('ORIGIN_NOT_ALLOWED', message, { hostname })
}

/** Like `assertOriginAllowed`, for an item that may be a program. */
export function assertItemOriginServed(view: CallerAccessView, item: ItemAddress): void {
  const program = findMirroredProgramByAddress(formatItemAddress(item))
  if (program === undefined) assertOriginAllowed(view, item.address.hostname)
  else assertProgramDownloadsEnabled(view, program)
}

/**
 * A hidden repository fails like one that is not configured, unless its ban has a reason.
 * @throws MirrorError `ORIGIN_NOT_ALLOWED`; `ITEM_BANNED` with `revealsBans`
 */
export function assertRepositoryVisible(view: CallerAccessView, address: RepositoryAddress): void {
  const { filter, revealsBans } = view
  if (filter === undefined || filter.allowsRepository(address)) return
  const violations = filter.evaluateRepository(address)
  const ban = revealsBans ? violations.find(({ isBan }) => isBan) : undefined
  if (ban === undefined) throw hiddenRepositoryError(address, violations)
  const item = formatRepositoryAddress(address)
  throw new MirrorError(
    'ITEM_BANNED',
    `${item} is banned by ${formatPolicyViolation(ban)}`,
    { item },
    new HiddenByPolicy(ban),
  )
}

/** The error for a repository that these violations hide. Its cause names the rule for operators. */
export function hiddenRepositoryError(address: RepositoryAddress, violations: readonly PolicyViolation[]): MirrorError {
  const { code, message, fields } = repositoryNotServedError(address)
  const ban = findDisclosedBan(violations)
  const violation = violations.find(isViolationEnforced)
  const text = ban === undefined ? message : formatBanNotice(`${address.host}/${address.path}`, ban.banReason)
  return new MirrorError(code, text, fields, violation && new HiddenByPolicy(violation))
}

/** The error for a repository that is not configured, or hidden. */
export function repositoryNotServedError({ host, path }: RepositoryAddress): MirrorError<'ORIGIN_NOT_ALLOWED'> {
  const message = `this mirror does not serve ${host}/${path}; its operator can add it to "git"`
  return new MirrorError('ORIGIN_NOT_ALLOWED', message, { hostname: host })
}

/**
 * A list with only the versions that a caller may see.
 * @throws MirrorError `ORIGIN_NOT_ALLOWED`; a not-found code if nothing of it is visible; any error from `listing.get`
 */
export async function listVisibleVersions<Document>(
  view: CallerAccessView,
  item: ItemAddress,
  context: RequestContext,
  listing: FilterableVersionList<Document>,
): Promise<ValueWithCacheOutcome<Document>> {
  assertItemOriginServed(view, item)
  return await (view.filter?.list(item, context, listing) ?? listing.get())
}

/**
 * Runs `work` if a caller may see the version.
 * @throws MirrorError `ORIGIN_NOT_ALLOWED`; a not-found code if it is hidden; any error from `work`
 */
export async function runIfVisibleToCaller<T>(
  view: CallerAccessView,
  item: ItemVersion,
  context: RequestContext | undefined,
  work: () => Promise<ValueWithCacheOutcome<T>>,
): Promise<ValueWithCacheOutcome<T>> {
  assertItemOriginServed(view, item)
  return await (view.filter?.version(item, context, work) ?? work())
}

/**
 * Like `runIfVisibleToCaller`, for a cache lookup. Returns undefined for a hidden version.
 * @throws MirrorError `ORIGIN_NOT_ALLOWED`
 */
export async function findIfVisibleToCaller<T>(
  view: CallerAccessView,
  item: ItemVersion,
  find: () => Promise<T | undefined>,
): Promise<T | undefined> {
  try {
    return (await runIfVisibleToCaller(view, item, undefined, async () => ({ value: await find(), outcome: 'hit' })))
      .value
  } catch (error) {
    if (hasErrorCode(error, 'VERSION_NOT_FOUND', 'NOT_CACHED')) return undefined
    throw error
  }
}
