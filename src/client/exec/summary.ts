import { isAbsolute, relative } from 'node:path'
import { getWarmListLineAddress } from './request-paths.ts'

/** Keeps the summary to one readable line. */
const MAX_NAMED = 3

/** An error response of the mirror. */
export interface RejectedMirrorRequest {
  /** The address that was requested. */
  readonly name: string | undefined
  readonly message: string
  readonly code?: string | undefined
  readonly status: number
  readonly requestId?: string | undefined
}

/** Why a provider was left to the client. */
export interface SkippedProvider {
  /** A line for `warm --from-file`. Undefined if the reason applies to all providers. */
  readonly item?: string | undefined
  readonly reason: string
}

/** What a bypass or an explanation is about. */
export interface NoticeSubject {
  /** The address of the item. */
  readonly name: string
  /** The mirror's error code, if that was the cause. */
  readonly code?: string | undefined
}

interface Outcome {
  readonly hasFailed: boolean
  /** Maps each item to the key or lock file that verified it. */
  readonly prepared: ReadonlyMap<string, string>
  readonly skipped: readonly SkippedProvider[]
  /** By text. */
  readonly bypassed: ReadonlyMap<string, NoticeSubject>
  readonly rejections: readonly RejectedMirrorRequest[]
  /** By the text that is printed before the summary. */
  readonly explanations: ReadonlyMap<string, NoticeSubject>
  readonly requirements: readonly { readonly address: string; readonly places?: readonly string[] }[]
}

/** The one line with which `exec` ends. It gives each cause once. */
export function formatExecSummary(headline: string, outcome: Outcome): string {
  return [
    headline,
    ...list('Verified', describeVerified(outcome)),
    ...list('Not prepared', describeSkipped(outcome)),
    ...list('Bypassed the mirror', [...outcome.bypassed.keys()]),
    ...list('Rejected', describeRejected(outcome)),
  ]
    .join('. ')
    .replaceAll(/\s+/g, ' ')
}

/** A 404 is mentioned only if the command failed, because clients may find the item elsewhere. */
function describeRejected(outcome: Outcome): string[] {
  const { hasFailed, rejections, explanations } = outcome
  const explained = new Set<string | undefined>(Array.from(explanations.values(), ({ name }) => name))
  return (
    rejections
      .filter(({ status, name }) => status !== 404 || (hasFailed && !explained.has(name)))
      .filter((rejection) => !isExplained(rejection, outcome))
      // After a miss, clients request `-/TYPE` to look for a name to suggest.
      .filter(({ name }) => explained.size === 0 || !name?.includes('/-/'))
      .map((rejection) => formatRejection(rejection, outcome))
  )
}

function formatRejection({ name, message, requestId }: RejectedMirrorRequest, { requirements }: Outcome): string {
  const needed = requirements.filter(({ address }) => getWarmListLineAddress(address) === name)
  const files = new Set(needed.flatMap(({ places = [] }) => places.map((file) => relative('.', file))))
  const where = files.size > 0 && `required by ${abridge([...files], ', ')}`
  return [message.replace(/\.$/, ''), requestId && `request ${requestId}`, where].filter(Boolean).join(', ')
}

/** Whether an explanation, or the reason for a bypass, already has the error code or the message of this rejection. */
function isExplained({ name, code, message }: RejectedMirrorRequest, { explanations, bypassed }: Outcome): boolean {
  return [...explanations, ...bypassed]
    .filter(([, subject]) => subject.name === name)
    .some(([text, subject]) => (code === undefined ? text.includes(message) : subject.code === code))
}

/** Keys come before lock files, because the client would have printed them, and lock files can be numerous. */
function describeVerified({ prepared }: Outcome): string[] {
  return [...Map.groupBy(prepared, ([, verifier]) => verifier)]
    .sort(([a], [b]) => Number(isAbsolute(a)) - Number(isAbsolute(b)) || a.localeCompare(b))
    .map(([verifier, items]) => {
      const names = new Set(items.map(([item]) => getWarmListLineAddress(item).replace(/^[^/]*\//, '')))
      return `${abridge([...names].sort(), ', ')} by ${isAbsolute(verifier) ? relative('.', verifier) : verifier}`
    })
}

/** Each reason once. A provider that bypassed the mirror or is explained has its reason there. */
function describeSkipped({ skipped, prepared, bypassed, explanations }: Outcome): string[] {
  const covered = [...bypassed.values(), ...explanations.values()].map(({ name }) => name)
  const preparedNames = Array.from(prepared.keys(), getWarmListLineAddress)
  const nameItem = (item: string) =>
    preparedNames.includes(getWarmListLineAddress(item)) ? `${item} in another init` : item
  const skips = skipped.filter(({ item }) => item === undefined || !covered.includes(getWarmListLineAddress(item)))
  return [...Map.groupBy(skips, ({ reason }) => reason)].map(([reason, same]) => {
    const items = [...new Set(same.flatMap(({ item }) => item ?? []))].map(nameItem)
    if (items.length === 0) return reason
    return `${abridge(items, ', ')}, ${items.length > 1 ? 'each ' : ''}because ${reason}`
  })
}

function list(label: string, texts: readonly string[]): string[] {
  return texts.length === 0 ? [] : [`${label}: ${abridge(texts, '; ')}`]
}

function abridge(texts: readonly string[], separator: string): string {
  const more = texts.length > MAX_NAMED ? [`and ${texts.length - MAX_NAMED} more`] : []
  return [...texts.slice(0, MAX_NAMED), ...more].join(separator)
}
