import type { RefreshResult } from '../../../../admin-api/changes.ts'
import { MirrorError } from '../../../../base/errors.ts'
import { pluralize } from '../../../../base/plural.ts'
import type { ProviderReleaseId } from '../../../cache/item-name.ts'
import type { ProviderStore } from '../../../mirror/providers/provider-store.ts'
import type { ProviderReleaseCache } from '../../../mirror/providers/release-cache.ts'
import type { AcceptOptions } from '../kind.ts'

/** Implements `ProviderOrModuleOperations.refresh`. */
export async function refreshRelease(
  id: ProviderReleaseId,
  { accept, offer }: AcceptOptions,
  { providerStore, releases }: { providerStore: ProviderStore; releases: ProviderReleaseCache },
): Promise<Omit<RefreshResult, 'address' | 'version'>> {
  const { release: before } = await providerStore.find(id)
  const refetching = releases.refetch(id, { hops: [], replace: accept, offer })
  const { known, changed, unsaved } = await requireAcceptOnChange(refetching)
  if (unsaved !== undefined) throw unsaved.error
  const changes =
    changed?.files.map(({ filename, cached, offered = null }) => ({ filename, held: cached, offered })) ?? []
  if (changed?.adopted === false) throw acceptRequired(changed.error, changes)
  const added = Object.keys(known.release.platforms).filter((name) => before?.platforms[name] === undefined)
  return { outcome: getRefreshOutcome({ added, changes }), added: added.sort(), changes }
}

function getRefreshOutcome({ added, changes }: Pick<RefreshResult, 'added' | 'changes'>): RefreshResult['outcome'] {
  if (changes.length > 0) return 'replaced'
  return added.length > 0 ? 'grown' : 'unchanged'
}

/** If the record of a release was lost, only the first changed file is known. */
async function requireAcceptOnChange(
  refetching: ReturnType<ProviderReleaseCache['refetch']>,
): ReturnType<ProviderReleaseCache['refetch']> {
  try {
    return await refetching
  } catch (error) {
    if (!(error instanceof MirrorError) || !error.is('RELEASE_CHANGED')) throw error
    const { filename, held, offered } = error.fields
    const change = { filename, held, offered: offered === 'not listed' ? null : offered }
    throw acceptRequired(error, [change])
  }
}

function acceptRequired(
  { fields: { address, version, offer } }: MirrorError<'RELEASE_CHANGED'>,
  changes: MirrorError<'ACCEPT_REQUIRED'>['fields']['changes'],
): MirrorError<'ACCEPT_REQUIRED'> {
  const [first] = changes
  const more = changes.length > 1 ? `, and ${pluralize(changes.length - 1, 'more file')}` : ''
  const message =
    `${address} ${version} was republished with different content: ${first?.filename} was ${first?.held}, ` +
    `and is now ${first?.offered ?? 'not listed'}${more}; the cached files stay, unless you accept the change`
  return new MirrorError('ACCEPT_REQUIRED', message, { address, version, changes, offer })
}
