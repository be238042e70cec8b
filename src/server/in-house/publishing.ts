import type { PublishResult } from '../../admin-api/publish.ts'
import { invalidRequestError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { dispatchByItemKind, type ItemSelector, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import { formatModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { ModuleStore } from '../mirror/modules/module-store.ts'
import type { ProviderStore } from '../mirror/providers/provider-store.ts'
import { createInternalRequestContext } from '../mirror/request-context.ts'
import type { PolicyExplainer } from '../operations/explain/policy-explainer.ts'
import type { OperationsByItemKind } from '../operations/kinds/kind.ts'
import type { InHouseOriginSet } from './origins.ts'
import type { PublishUpload } from './publisher.ts'
import { getInHouseModuleContentDigests, type InHouseVersionDigests } from './publisher.ts'

export interface PublishOperationParts {
  readonly inHouse: InHouseOriginSet
  readonly kinds: OperationsByItemKind
  readonly providerStore: ProviderStore
  readonly moduleStore: ModuleStore
  readonly policyReview: PolicyExplainer
  readonly shutdown: AbortSignal
  readonly log: Log
}

interface PublishOperationOptions extends Pick<PublishUpload, 'signal' | 'force' | 'hasLength' | 'areFilesChosen'> {
  readonly authorize: (address: string) => void
}

/** Publishes to in-house origins. This replica lists a new version before the request ends. */
export function createPublishOperation(parts: PublishOperationParts) {
  const { inHouse, kinds, policyReview, shutdown, log } = parts
  return async (
    item: ItemSelector,
    body: AsyncIterable<Uint8Array>,
    { signal: cancelSignal, authorize, ...options }: PublishOperationOptions,
  ): Promise<PublishResult> => {
    const { hostname } = item.address
    const origin = inHouse.find(hostname)
    if (origin === undefined) {
      const problem = `${hostname} is not an in-house origin; set "filesystem" for it under "origins"`
      throw invalidRequestError(problem)
    }
    if (item.kind === 'module') {
      for (const hostname of origin.moduleHosts) authorize(formatModuleAddress({ ...item.address, hostname }))
    }
    const signal = AbortSignal.any([cancelSignal, shutdown])
    const findUsed = (id: ItemVersion) => origin.tombstones.assertUnused(id).then(() => findInstalled(id, parts))
    const result = await origin.publish({ ...options, item, body, signal, findInstalled: findUsed })
    await dispatchByItemKind(kinds, item)
      .fetchList(createInternalRequestContext())
      .catch((err: unknown) => log.warn({ err }, 'could not refresh the version list after publishing'))
    // The version is published by now, so this must not fail the request.
    const warnings = await policyReview.reviewPublished(result.address, result.version).catch((err: unknown) => {
      log.warn({ err }, 'could not apply the policies to a published version')
      return ['the policies could not be checked; terramirror explain shows whether clients can use this version']
    })
    return { ...result, warnings: [...result.warnings, ...warnings] }
  }
}

async function findInstalled(
  item: ItemVersion,
  { providerStore, moduleStore }: PublishOperationParts,
): Promise<InHouseVersionDigests> {
  if (item.kind === 'module') {
    const record = await moduleStore.findIncludingRemoved(item)
    return record === undefined ? new Map() : getInHouseModuleContentDigests(record.state)
  }
  const { frozen, release } = await providerStore.find(item)
  const platforms = Object.entries((frozen && release?.platforms) ?? {})
  return new Map(platforms.map(([platform, { digest }]) => [platform, digest]))
}
