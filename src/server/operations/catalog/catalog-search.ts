import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import { parseItemNameSearchTerm, stripAddressHost } from '../names/name-query.ts'
import { type CatalogEntry, matchesCatalogSearchWords } from './catalog-entry.ts'

/** Splits a search into lowercase words. Of a pasted source, only the address and the version remain. */
export function parseCatalogSearch(text: string): string[] {
  const terms = text.toLowerCase().split(/\s+/).map(parseItemNameSearchTerm)
  return terms.flatMap(({ name, version = '' }) => [name, version]).filter(Boolean)
}

/** Takes the words from `parseCatalogSearch`. Any of them may be the name of the entry's source repository. */
export function matchesCatalogSearch(entry: CatalogEntry, words: readonly string[]): boolean {
  const rest = words.filter((word) => !namesSourceRepository(word, entry))
  return matchesCatalogSearchWords(entry, rest)
}

/** The public registries require the names `terraform-provider-NAME`, and `terraform-PROVIDER-NAME` for a module. */
function namesSourceRepository(word: string, { address, path }: CatalogEntry): boolean {
  if (!word.includes('terraform-') || hasGitSourcePrefix(address)) return false
  const [namespace, name, target = 'provider'] = path.toLowerCase().split('/')
  const repository = `terraform-${target}-${name}`
  return [repository, `${namespace}/${repository}`].includes(stripAddressHost(word))
}
