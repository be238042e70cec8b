import { MirrorError, parseOrUndefined } from '../../../base/errors.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import {
  formatItemAddress,
  parseItemAddress,
  parseItemVersionOrThrow,
} from '../../../terraform/protocol/item-address.ts'
import { findMirroredProgramByAddress } from '../../../terraform/protocol/programs.ts'
import {
  assertUnambiguous,
  formatRepositoryAddress,
  hasGitSourcePrefix,
  parseRepositoryFromGitSource,
  parseRepositoryModuleCall,
} from '../../../terraform/protocol/repository-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { OPERATOR_CATALOG_PERMISSIONS } from '../../operations/catalog/catalog.ts'
import {
  type CatalogEntry,
  type CatalogKind,
  getVersionOfCatalogItem,
  isCatalogItemCached,
} from '../../operations/catalog/catalog-entry.ts'
import type { ConsolePageContext } from './console-page.ts'

/** The provider, module or repository that a page is about, or one version of it. */
export interface ConsoleItem {
  readonly kind: CatalogKind
  readonly address: string
  readonly version: Version | undefined
  /** A tag, branch or commit of a repository. A repository is cached, pinned and purged with all its refs. */
  readonly ref: string | undefined
  /** The full address with the version, as in the cache and the history. It has no ref. */
  readonly name: string
  /** `name` with the ref: the value of `q` that leads to the same page. */
  readonly nameWithRef: string
  /** Has no items if nothing is cached. */
  readonly cached: CatalogEntry
}

export type ConsoleItemId = Pick<ConsoleItem, 'kind' | 'address' | 'version' | 'ref'>

/** Returns undefined unless the text is an address with an optional version or ref. */
export function parseConsoleItemId({ defaultOrigin }: ConsolePageContext, text: string): ConsoleItemId | undefined {
  return parseOrUndefined(() => parse(text, defaultOrigin as Hostname))
}

/**
 * Reads the field `q`: an address with an optional version or ref.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`, `OVERLOADED`
 */
export async function readConsoleItemFromForm(
  { catalog, defaultOrigin, operations }: ConsolePageContext,
  form: URLSearchParams,
): Promise<ConsoleItem> {
  await assertUnambiguous(form.get('q') ?? '', operations.repositories.listHosts)
  const { kind, address, version, ref } = parse((form.get('q') ?? '').trim(), defaultOrigin as Hostname)
  const found = await catalog.find(OPERATOR_CATALOG_PERMISSIONS, kind, address)
  if (found === 'counting')
    throw new MirrorError('OVERLOADED', 'the mirror is still reading its cache; try again in a moment', {
      limit: 'inventory',
    })
  const items = (found?.items ?? []).filter(
    (item) => isCatalogItemCached(item) && (version === undefined || getVersionOfCatalogItem(item) === version),
  )
  return {
    kind,
    address,
    version,
    ref,
    name: [address, version].join(' ').trim(),
    nameWithRef: [address, version ?? ref].join(' ').trim(),
    cached: catalog.buildEntry(address, items),
  }
}

/** True if an entry of the history is about the item, or about one of its versions or platforms. */
export function isAboutItem({ name }: ConsoleItem, { item }: { item: string }): boolean {
  return `${item} `.toLowerCase().startsWith(`${name} `.toLowerCase())
}

function parse(text: string, defaultOrigin: Hostname): ConsoleItemId {
  if (hasGitSourcePrefix(text)) {
    const [source = '', ...rest] = text.split(/\s+/)
    const ref = rest.length === 1 ? rest[0] : parseRepositoryModuleCall(source)?.ref
    const address = formatRepositoryAddress(parseRepositoryFromGitSource(source))
    return { kind: 'repository', address, version: undefined, ref }
  }
  // A URL stays whole, so that the error hides its password.
  const [name = '', version] = text.includes('://') ? [text] : text.split(/[@\s]+/)
  const item = parseItemAddress(name, defaultOrigin)
  const address = formatItemAddress(item)
  return {
    kind: findMirroredProgramByAddress(address) ? 'program' : item.kind,
    address,
    version: version ? parseItemVersionOrThrow(item.kind, version) : undefined,
    ref: undefined,
  }
}
