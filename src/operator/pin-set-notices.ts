import prettyBytes from 'pretty-bytes'
import type { PinSet } from '../admin-api/changes.ts'
import { pluralize } from '../base/plural.ts'
import { printNotice } from '../command-line/terminal/output.ts'

const MAX_DROPPED = 3

/** A replica may have none of a set's items on its disk, although the pin has worked. */
export function formatPinnedTotals({ held, bytes, replica }: PinSet): string {
  const scope = replica === undefined ? '' : ` at the replica ${replica}, not counting the bucket`
  return `${held} cached, ${prettyBytes(bytes)}${scope}`
}

/** Says what an incomplete job did to a set. `whyOnlyAdded` is for a job that has succeeded. */
export function warnIfPinSetIncomplete({ name, incomplete, dropped, refs }: PinSet, whyOnlyAdded?: string): void {
  if (incomplete === undefined) return
  const notice = `the pin set ${name} is incomplete, because ${incomplete}.`
  if (dropped === undefined) {
    const note =
      whyOnlyAdded ?? (refs && `Git refs may keep their earlier commits; see "terramirror pin show ${name}".`)
    printNotice(`${notice} Items were only added, and nothing was removed.${note ? ` ${note}` : ''}`)
  } else printNotice(notice)
}

/** An upgrade drops many versions on purpose. An incomplete job may drop them by mistake, so all of those are named. */
export function printDroppedPins({ name, incomplete, dropped = [] }: PinSet): void {
  if (dropped.length === 0) return
  const shown = incomplete === undefined ? dropped.slice(0, MAX_DROPPED) : dropped
  const rest = shown.length < dropped.length ? `; "terramirror pin show ${name}" lists all of them` : ''
  printNotice(`the pin set ${name} was replaced, and lost ${pluralize(dropped.length, 'name')}${rest}`)
  for (const item of shown) printNotice(`dropped from ${name}: ${item}`)
}
