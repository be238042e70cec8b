import { isAbsolute, relative } from 'node:path'
import { getWarmListLineAddress } from './request-paths.ts'

/** Keeps the summary to one readable line. */
const MAX_NAMED = 3

/** An error response of the mirror. */
export interface RejectedMirrorRequest {
  /** The address that was requested. */
  readonly name: string | undefined
  readonly message: string
  readonly status: number
  readonly requestId?: string | undefined
}

interface Outcome {
  readonly hasFailed: boolean
  /** Maps each item to the key or lock file that verified it. */
  readonly prepared: ReadonlyMap<string, string>
  readonly skipped: ReadonlySet<string>
  readonly bypassed: ReadonlySet<string>
  readonly rejections: readonly RejectedMirrorRequest[]
  /** Maps each text that is printed before the summary to the name of its item. */
  readonly explanations: ReadonlyMap<string, string>
  readonly requirements: readonly { readonly address: string; readonly places?: readonly string[] }[]
}

/** The one line with which `exec` ends. It gives each cause once. */
export function formatExecSummary(headline: string, outcome: Outcome): string {
  return [
    headline,
    ...list('Verified', describeVerified(outcome)),
    ...list('Not prepared', describeSkipped(outcome)),
    ...list('Bypassed the mirror', [...outcome.bypassed]),
    ...list('Rejected', describeRejected(outcome)),
  ]
    .join('. ')
    .replaceAll(/\s+/g, ' ')
}

/** A 404 is mentioned only if the command failed, because clients may find the item elsewhere. */
function describeRejected(outcome: Outcome): string[] {
  const { hasFailed, rejections, explanations } = outcome
  const explained = new Set<string | undefined>(explanations.values())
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
  return [message, requestId && `request ${requestId}`, where].filter(Boolean).join(', ')
}

/** Whether an explanation, or the reason for a bypass, already has the error code of this rejection. */
function isExplained({ name, message }: RejectedMirrorRequest, { explanations, bypassed }: Outcome): boolean {
  const [, code = message] = /\(([A-Z_]+)\)$/.exec(message) ?? []
  const causes = [...explanations, ...Array.from(bypassed, (text) => [text, getWarmListLineAddress(text)] as const)]
  return causes.some(([text, item]) => item === name && text.includes(code))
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
  const covered = [...Array.from(bypassed, getWarmListLineAddress), ...explanations.values()]
  const preparedNames = Array.from(prepared.keys(), getWarmListLineAddress)
  const skips = [...skipped]
    .map((text) => text.split(/, because (.*)/s))
    .filter(([item = '']) => !covered.includes(getWarmListLineAddress(item)))
  return [...Map.groupBy(skips, ([, reason]) => reason)].flatMap(([reason, same]) => {
    const items = same.map(([item = '']) =>
      preparedNames.includes(getWarmListLineAddress(item)) ? `${item} in another init` : item,
    )
    if (reason === undefined) return items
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
