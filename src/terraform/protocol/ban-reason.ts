import { BANNED_BY_POLICY } from './missing-version.ts'

/** A sidecar passes on 600 characters of its parent's message, which must have room for the rest. */
export const MAX_BAN_REASON_LENGTH = 200

const BEFORE_REASON = ` ${BANNED_BY_POLICY}: `

/** An entry of an `exclude` list. */
export type Exclusion<Pattern> = Pattern | { readonly pattern: Pattern; readonly reason?: string }

export function expandExclusion<Pattern extends string>(
  entry: Exclusion<Pattern>,
): { readonly pattern: Pattern; readonly reason?: string } {
  return typeof entry === 'string' ? { pattern: entry } : entry
}

export function listExcludedPatterns<Pattern extends string>(
  selection: { readonly exclude: readonly Exclusion<Pattern>[] } | undefined,
): Pattern[] {
  return (selection?.exclude ?? []).map((entry) => expandExclusion(entry).pattern)
}

/** One line without control characters, which is safe in a terminal. */
export function normalizeBanReason(text: string): string {
  return text.replaceAll(/[\s\p{C}]+/gu, ' ').trim()
}

/** What a client reads about a ban with a reason. It adds no period, which would become part of a URL. */
export function formatBanNotice(name: string, reason: string): string {
  return name + BEFORE_REASON + reason
}

/** True if a message has the words of `formatBanNotice`, which also survive a sidecar and git. */
export function hasBanNotice(message: string): boolean {
  return message.includes(BEFORE_REASON)
}
