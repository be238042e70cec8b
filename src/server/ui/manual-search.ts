import { setImmediate } from 'node:timers/promises'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import type { InstalledManual } from '../http/routes/manual.ts'
import { type MarkdownSection, splitMarkdownSections } from './markdown.ts'

export const MAX_MANUAL_SEARCH_QUERY_LENGTH = 200
const MAX_TERMS = 12
const MAX_RESULTS = 20
/** Characters. */
const EXCERPT_LENGTH = 240

const SEARCHED = /^(?:README|docs\/[^/]+)\.md$/
/** A flag keeps its dashes, so that `--strict` does not find "strictly". Words contain no regex metacharacters. */
const WORD = /--\w[\w-]*|[\p{L}\p{N}_]+/gu
const STOP_WORD = /^(?:an?|and|are|by|can|do|does|for|how|i|in|is|it|my|of|on|or|the|to|what|where|why|with)$/
const ENDING = /(?<=^[a-z]{4,})(?:ies|ing|e[sd]?|s|y)$/

interface Entry extends MarkdownSection {
  readonly path: string
  /** The title of its page. */
  readonly page: string
  /** The heading and all blocks. */
  readonly text: string
}

export interface DocumentationSearchResult extends Pick<Entry, 'path' | 'page' | 'id' | 'heading'> {
  /** The parts with an odd index match the query. */
  readonly excerpt: readonly string[]
}

const searchLimit = new ConcurrencyLimit(1)
const entriesByManual = new WeakMap<InstalledManual, Promise<Entry[]>>()

/** Finds sections of the pages for users, the best first. The first search reads the pages. */
export async function searchDocumentation(
  manual: InstalledManual,
  query: string,
): Promise<DocumentationSearchResult[]> {
  const words = (query.toLowerCase().match(WORD) ?? []).filter((word) => !STOP_WORD.test(word)).slice(0, MAX_TERMS)
  if (words.length === 0) return []
  const patterns = words.map(toPattern)
  // The whole phrase counts as one more term, also as one word: "back up" finds "backup".
  if (words.length > 1) patterns.unshift(`(?:${patterns.join('\\W{1,3}')}|${toPattern(words.join(''))})`)
  const reading = entriesByManual.get(manual) ?? readEntries(manual)
  entriesByManual.set(manual, reading)
  const entries = await reading
  // One search in each turn of the event loop, so that many of them cannot hold up downloads and health checks.
  await searchLimit.run(() => setImmediate())
  const terms = patterns.map((source) => {
    const pattern = atWordStart(source)
    const sections = entries.filter(({ text }) => text.search(pattern) >= 0).length
    return { pattern, rarity: sections && Math.log(1 + entries.length / sections) }
  })
  /** Adds up the rarity of the terms in a text. With `damping`, a term must occur that many times to count half. */
  const weigh = (text: string, damping = 0): number =>
    terms.reduce((sum, { pattern, rarity }) => {
      const count = text.match(pattern)?.length ?? 0
      return sum + (count && (rarity * count) / (count + damping))
    }, 0)
  const ranked = entries
    .filter(({ text }) => weigh(text) > 0)
    .map((entry) => {
      // A table row that starts with a setting, flag or error code defines it.
      const weights = entry.blocks.map((block) => weigh(block) + weigh(block.split(' ', 1).join()) / 2)
      const best = Math.max(0, ...weights)
      const frequency = weigh(entry.text, 1 + entry.text.length / 1_500)
      const title = weigh(entry.heading, entry.heading.length / 50)
      const score = best + frequency + 2 * title + weigh(entry.page) / 4
      return { entry, score, block: entry.blocks[weights.indexOf(best)] ?? '' }
    })
    .sort((a, b) => b.score - a.score)
  const anyTerm = atWordStart(`(${patterns.join('|')})`)
  return ranked
    .slice(0, MAX_RESULTS)
    .filter(({ score }) => score > (ranked[0]?.score ?? 0) / 4)
    .map(({ entry, block }) => ({ ...entry, excerpt: shorten(block, block.search(anyTerm)).split(anyTerm) }))
}

/** Allows other endings and hyphens, so that "policies" finds "policy", and "airgap" finds "air-gapped". */
function toPattern(word: string): string {
  const stem = word.replace(ENDING, '').replaceAll(/(?<=\w)(?=\w)/g, '-?')
  return `${stem}${word.length < 4 ? 's?' : '[a-z]*'}(?![a-z])`
}

function atWordStart(source: string): RegExp {
  return new RegExp(`(?<![a-z0-9])${source}`, 'gi')
}

/** Cuts a text to whole words around a position. */
function shorten(text: string, position: number): string {
  const start = text.lastIndexOf(' ', Math.min(position - EXCERPT_LENGTH / 4, text.length - EXCERPT_LENGTH)) + 1
  const end = text.indexOf(' ', start + EXCERPT_LENGTH)
  return (start > 0 ? '… ' : '') + (end < 0 ? text.slice(start) : `${text.slice(start, end)} …`)
}

async function readEntries(manual: InstalledManual): Promise<Entry[]> {
  const entries: Entry[] = []
  for (const path of manual.paths.filter((each) => SEARCHED.test(each))) {
    const sections = splitMarkdownSections(String((await manual.read(path)) ?? ''))
    // An upgrade may be replacing the pages.
    if (sections.length === 0) entriesByManual.delete(manual)
    const page = sections[0]?.heading ?? path
    for (const section of sections)
      entries.push({ ...section, path, page, text: [section.heading, ...section.blocks].join('\n') })
  }
  return entries
}
