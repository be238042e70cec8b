import type { Config } from '../../config/schema.ts'
import { PolicyFilteredPrefetchSource } from '../operations/prefetch/policy-filtered-source.ts'
import { NewReleasePrefetcher } from '../operations/prefetch/prefetch.ts'
import { PrefetchDiskQuota } from '../operations/prefetch/prefetch-quota.ts'
import { NewReleasePrefetchTracker } from '../operations/prefetch/prefetch-tracker.ts'
import type { AccessControl } from './access-control.ts'
import type { MirrorInfrastructure } from './infrastructure.ts'
import type { MirrorUseCases } from './use-cases.ts'

/**
 * Prefetches until the shutdown, after which `stopped` resolves. Undefined if prefetching is off.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function startNewReleasePrefetch(parts: MirrorInfrastructure & MirrorUseCases, access: AccessControl) {
  const { config, state, metrics } = parts
  if (config.prefetch === undefined || config.mode === 'sealed') return undefined
  const { usedWithin, every, maxPercent } = config.prefetch
  const prefetched = await NewReleasePrefetchTracker.load({ ...parts, records: state.records })
  const views = () => [...policiesInUse(config)].flatMap((name) => access.views.get(name) ?? [])
  const maxBytes = ((config.archives.maxSize ?? Number.POSITIVE_INFINITY) * maxPercent) / 100
  const common = { ...parts, usedWithinMs: usedWithin, prefetched }
  const prefetch = new NewReleasePrefetcher({
    ...common,
    everyMs: every,
    quota: new PrefetchDiskQuota({ ...common, maxBytes }),
    source: new PolicyFilteredPrefetchSource({ ...common, views }),
  })
  metrics.onRead(() => metrics.prefetch.setTotals(prefetched.statistics()))
  return { figures: () => prefetched.statistics(), stopped: prefetch.run() }
}

/** The names of the policies that callers can have; undefined stands for the global policy alone. */
function policiesInUse({ auth }: Config): Set<string | undefined> {
  if (auth === undefined) return new Set([undefined])
  const callers = [...Object.values(auth.tokens).filter(({ revoked }) => !revoked), ...auth.identities]
  return new Set([...callers.map(({ policy }) => policy), ...(auth.anonymous === 'refuse' ? [] : [auth.anonymous])])
}
