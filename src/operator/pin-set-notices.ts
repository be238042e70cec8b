import prettyBytes from 'pretty-bytes'
import type { PinSet } from '../admin-api/changes.ts'
import { pluralize } from '../base/plural.ts'
import { printNotice } from '../command-line/terminal/output.ts'

const MAX_DROPPED = 3

/** While a fleet's bucket cannot be listed, the totals are those of one replica. */
export function formatPinnedTotals({ held, bytes, replica }: PinSet): string {
  const scope = replica === undefined ? '' : ` at the replica ${replica}, not counting the bucket`
  return `${held} cached, ${prettyBytes(bytes)}${scope}`
}

/** Explains a change that should have replaced a set, but could only add to it. */
export function warnIfOnlyAdded({ name, incomplete, dropped, refs }: PinSet): void {
  if (dropped !== undefined) return
  const cause =
    incomplete === undefined
      ? `the pin set ${name} was not replaced, because its job did not cover everything.`
      : `the pin set ${name} is incomplete, because ${incomplete}.`
  const note = refs === undefined ? '' : ` Git refs may keep their earlier commits; see "terramirror pin show ${name}".`
  printNotice(`${cause} Items were only added, and nothing was removed.${note}`)
}

/** Names only a few, because an upgrade drops many versions on purpose. */
export function printDroppedPins({ name, dropped = [] }: PinSet): void {
  if (dropped.length === 0) return
  const rest = dropped.length > MAX_DROPPED ? `; "terramirror pin show ${name}" lists all of them` : ''
  printNotice(`the pin set ${name} was replaced, and lost ${pluralize(dropped.length, 'name')}${rest}`)
  for (const item of dropped.slice(0, MAX_DROPPED)) printNotice(`dropped from ${name}: ${item}`)
}
