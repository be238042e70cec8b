import type { OriginRequestKind } from '../../fixtures/origin/origin-request.ts'
import type { OriginRequestScope } from './origin-faults.ts'
import type { OriginProviderModel, OriginVersionModel, PublishedReleaseEdition } from './origin-model.ts'

/** A request to the mirror, in terms of the origin model. */
export interface ChaosRequest {
  readonly route: 'index' | 'document' | 'archive'
  readonly provider: OriginProviderModel
  /** The mirror may not serve this host. */
  readonly foreign: boolean
  readonly version: OriginVersionModel | undefined
  readonly platform: string | undefined
}

const KINDS: Readonly<Record<ChaosRequest['route'], readonly OriginRequestKind[]>> = {
  index: ['discovery', 'versions'],
  document: ['discovery', 'versions', 'download', 'sums', 'signature'],
  archive: ['discovery', 'versions', 'download', 'sums', 'signature', 'archive'],
}

export function toRequestPath({ route, provider, version, platform = '' }: ChaosRequest): string {
  const base = `/providers/${provider.name}`
  const spelled = encodeURIComponent(version?.version ?? '')
  if (route === 'index') return `${base}/index.json`
  if (route === 'document') return `${base}/${spelled}.json`
  return `${base}/${spelled}/${platform}/archive.zip`
}

/** The origin requests that the response may depend on. */
export function toOriginRequestScope({ route, provider, version, platform }: ChaosRequest): OriginRequestScope {
  return {
    kinds: KINDS[route],
    host: provider.host,
    provider: provider.name,
    ...(version === undefined ? {} : { version: version.spelling }),
    ...(platform === undefined ? {} : { platform }),
  }
}

/** True if its archives can be unpacked. */
export function hasValidZipArchives({ content }: PublishedReleaseEdition): boolean {
  return [...content.archives.values()].every(({ h1 }) => h1 !== undefined)
}
