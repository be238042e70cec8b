import { hash } from 'node:crypto'
import { truncateText } from '../../../base/truncate-text.ts'

/* A caller's code decides most texts of a job, and the mirror keeps many jobs. */

const MAX_TEXT_LENGTH = 2_000
const DIGEST_LENGTH = 16

export function shortenJobText(text: string): string {
  return truncateText(text, MAX_TEXT_LENGTH)
}

/** Two long names stay distinct, because a job's verdict depends on how many items have failed. */
export function shortenJobItemName(name: string): string {
  if (name.length <= MAX_TEXT_LENGTH) return name
  return truncateText(name, MAX_TEXT_LENGTH - DIGEST_LENGTH) + hash('sha256', name).slice(0, DIGEST_LENGTH)
}

/** The first entries that have at most `maxLength` characters of JSON together. */
export function takeWithinLength<Entry>(entries: readonly Entry[], maxLength: number): Entry[] {
  let length = 0
  const firstBeyond = entries.findIndex((entry) => {
    length += JSON.stringify(entry).length
    return length > maxLength
  })
  return entries.slice(0, firstBeyond === -1 ? undefined : firstBeyond)
}
