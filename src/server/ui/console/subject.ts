import { MirrorError, unlessInvalid } from '../../../base/errors.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { assertItemVersion, formatItemAddress, parseItemAddress } from '../../../terraform/protocol/item-address.ts'
import { findProgram } from '../../../terraform/protocol/programs.ts'
import {
  formatRepositoryAddress,
  isRepositoryName,
  parseRepositoryName,
} from '../../../terraform/protocol/repository-address.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import { type CachedAddress, type CatalogKind, isCached, versionOf } from '../../operations/catalog/cached-address.ts'
import { OPERATOR } from '../../operations/catalog/catalog.ts'
import type { ConsoleVisit } from './console-visit.ts'

/** The provider, module or repository that a page is about, or one version of it. */
export interface Subject {
  readonly kind: CatalogKind
  readonly address: string
  readonly version: Version | undefined
  /** The full address with the version. */
  readonly name: string
  /** Has no items if nothing is cached. */
  readonly cached: CachedAddress
}

export type NamedSubject = Pick<Subject, 'kind' | 'address' | 'version'>

/** Returns undefined unless the text is an address with an optional version. */
export function findSubject({ defaultOrigin }: ConsoleVisit, text: string): NamedSubject | undefined {
  return unlessInvalid(() => parse(text, defaultOrigin as Hostname))
}

/**
 * Reads the field `q`: an address with an optional version.
 * @throws MirrorError `INVALID_ADDRESS`, `HOSTILE_INPUT`, `OVERLOADED`
 */
export async function readSubject({ catalog, defaultOrigin }: ConsoleVisit, form: URLSearchParams): Promise<Subject> {
  const { kind, address, version } = parse((form.get('q') ?? '').trim(), defaultOrigin as Hostname)
  const found = await catalog.find(OPERATOR, kind, address)
  if (found === 'counting')
    throw new MirrorError('OVERLOADED', 'the mirror is still reading its cache; try again in a moment', {
      limit: 'inventory',
    })
  const items = (found?.items ?? []).filter(
    (item) => isCached(item) && (version === undefined || versionOf(item) === version),
  )
  return {
    kind,
    address,
    version,
    name: [address, version].join(' ').trim(),
    cached: catalog.buildEntry(address, items),
  }
}

function parse(text: string, defaultOrigin: Hostname): NamedSubject {
  if (isRepositoryName(text)) {
    const address = formatRepositoryAddress(parseRepositoryName(text.replace(/\s.*/s, '')))
    return { kind: 'repository', address, version: undefined }
  }
  const [name = '', version] = text.split(/[@\s]+/)
  const item = parseItemAddress(name, defaultOrigin)
  const address = formatItemAddress(item)
  return {
    kind: findProgram(address) ? 'program' : item.kind,
    address,
    version: version ? assertItemVersion(item.kind, version) : undefined,
  }
}
