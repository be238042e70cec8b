import { randomUUID } from 'node:crypto'

/** A new prefix is made before the counter repeats. */
const IDS_PER_PREFIX = 0x100
const ENDINGS = Array.from({ length: IDS_PER_PREFIX }, (_, count) => count.toString(16).padStart(2, '0'))

let prefix = ''
let count = IDS_PER_PREFIX

/**
 * A unique id in the form of a UUID: the last two digits are a counter, the others are random. It is no secret.
 * New random bytes for each request would take longer than the rest of a short response.
 */
export function nextRequestId(): string {
  if (count === IDS_PER_PREFIX) {
    prefix = randomUUID().slice(0, -2)
    count = 0
  }
  return prefix + ENDINGS[count++]
}
