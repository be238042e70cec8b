import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import type { InitAttempt } from './clients.ts'

/** The words that identify an item: its address, and its version, ref or platform where the client states them. */
export type MissingItem = readonly string[]

const ADDRESS = new RegExp(`${REGISTRY_HOST}/(?:git/)?acme/[a-z]+(?:/aws)?`)

/** One item for each error of the client. An error without an address becomes an item that no warning names. */
export function parseMissingItems({ use, error }: InitAttempt): MissingItem[] {
  if (error === undefined) return []
  const messages = error.replaceAll(/\s+/g, ' ').split(/Error: | - (?=registry)/)
  const items = messages.flatMap((message) => {
    const [address] = ADDRESS.exec(message) ?? []
    if (address === undefined) return []
    if (address.includes('/git/'))
      return [[address, ...(/(?<=\?ref=)[\w./]+/.exec(message.replaceAll('%2F', '/')) ?? [])]]
    // For a module, clients state the newest version that is there, not the one that is missing.
    if (address.endsWith('/aws')) return [[address]]
    return [[address, ...(/1\.\d+\.0/.exec(message) ?? []), use.platform]]
  })
  return items.length > 0 ? items : [['an unknown item']]
}

/** True if a single line has all the words. `v1` is not in `v1.2.0`. */
export function someLineHasAllWords(words: readonly string[], lines: readonly string[]): boolean {
  const patterns = words.map((word) => new RegExp(`\\b${word.replaceAll('.', '\\.')}(?!\\w|\\.\\d)`))
  return lines.some((line) => patterns.every((pattern) => pattern.test(line)))
}
