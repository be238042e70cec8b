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
  /** The full address with the version. */
  readonly name: string
  /** Has no items if nothing is cached. */
  readonly cached: CatalogEntry
}

export type ConsoleItemId = Pick<ConsoleItem, 'kind' | 'address' | 'version'>

/** Returns undefined unless the text is an address with an optional version. */
export function parseConsoleItemId({ defaultOrigin }: ConsolePageContext, text: string): ConsoleItemId | undefined {
  return parseOrUndefined(() => parse(text, defaultOrigin as Hostname))
}

/**
 * Reads the field `q`: an address with an optional version.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`, `OVERLOADED`
 */
export async function readConsoleItemFromForm(
  { catalog, defaultOrigin, operations }: ConsolePageContext,
  form: URLSearchParams,
): Promise<ConsoleItem> {
  await assertUnambiguous(form.get('q') ?? '', operations.repositories.listHosts)
  const { kind, address, version } = parse((form.get('q') ?? '').trim(), defaultOrigin as Hostname)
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
    name: [address, version].join(' ').trim(),
    cached: catalog.buildEntry(address, items),
  }
}

/** True if an entry of the history is about the item, or about one of its versions or platforms. */
export function isAboutItem({ name }: ConsoleItem, { item }: { item: string }): boolean {
  return `${item} `.toLowerCase().startsWith(`${name} `.toLowerCase())
}

function parse(text: string, defaultOrigin: Hostname): ConsoleItemId {
  if (hasGitSourcePrefix(text)) {
    const address = formatRepositoryAddress(parseRepositoryFromGitSource(text.replace(/\s.*/s, '')))
    return { kind: 'repository', address, version: undefined }
  }
  // A URL stays whole, so that the error hides its password.
  const [name = '', version] = text.includes('://') ? [text] : text.split(/[@\s]+/)
  const item = parseItemAddress(name, defaultOrigin)
  const address = formatItemAddress(item)
  return {
    kind: findMirroredProgramByAddress(address) ? 'program' : item.kind,
    address,
    version: version ? parseItemVersionOrThrow(item.kind, version) : undefined,
  }
}
