import { createDeadline } from '../../base/concurrency/deadline.ts'
import { MirrorError } from '../../base/errors.ts'
import { DOCUMENT_LIMIT_MS } from '../../terraform/protocol/document-limit.ts'
import { forAddress, type ItemVersion } from '../../terraform/protocol/item-address.ts'
import { formatModuleAddress } from '../../terraform/protocol/module-address.ts'
import type { Operations } from '../admin/operations.ts'
import { type Digests, moduleDigests } from '../in-house/publisher.ts'
import type { OperationsParts } from './operations-parts.ts'
import { withPolicyWarnings } from './policy-review.ts'
import type { UseCases } from './use-cases.ts'

/** Publishes to in-house origins. This replica lists a new version before the request ends. */
export function createPublish(parts: OperationsParts): Operations['publish'] {
  const { inHouse, useCases, shutdown, log } = parts
  return async (item, body, { signal: leaving, authorize, force }) => {
    const { hostname } = item.address
    const origin = inHouse.find(hostname)
    if (origin === undefined) {
      const problem = `${hostname} is not an in-house origin; set "filesystem" for it under "origins"`
      throw new MirrorError('REQUEST_INVALID', problem, { problems: [problem] })
    }
    if (item.kind === 'module') {
      for (const hostname of origin.moduleHosts) authorize(formatModuleAddress({ ...item.address, hostname }))
    }
    const signal = AbortSignal.any([leaving, shutdown])
    const findUsed = (id: ItemVersion) => origin.tombstones.assertUnused(id).then(() => findInstalled(id, useCases))
    const result = await origin.publish({ item, body, force, signal, findInstalled: findUsed })
    await forAddress(useCases.kinds, item)
      .fetchList({ deadline: createDeadline(DOCUMENT_LIMIT_MS), hops: [] })
      .catch((err: unknown) => log.warn({ err }, 'could not refresh the version list after publishing'))
    return await withPolicyWarnings(result, parts)
  }
}

async function findInstalled(item: ItemVersion, { cachedProviders, cachedModules }: UseCases): Promise<Digests> {
  if (item.kind === 'module') {
    const record = await cachedModules.recall(item)
    return record === undefined ? new Map() : moduleDigests(record.state)
  }
  const { frozen, release } = await cachedProviders.find(item)
  const platforms = Object.entries((frozen && release?.platforms) ?? {})
  return new Map(platforms.map(([platform, { digest }]) => [platform, digest]))
}
