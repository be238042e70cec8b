import type { Config } from '../../config/schema.ts'
import { AllowedSource } from '../operations/prefetch/allowed-source.ts'
import { Prefetch } from '../operations/prefetch/prefetch.ts'
import { PrefetchShare } from '../operations/prefetch/prefetch-share.ts'
import { PrefetchedItems } from '../operations/prefetch/prefetched-items.ts'
import type { ConfiguredAccess } from './configured-access.ts'
import type { Foundation } from './foundation.ts'
import type { UseCases } from './use-cases.ts'

/**
 * Prefetches until the shutdown, after which `stopped` resolves. Undefined if prefetching is off.
 * @throws MirrorError `STORAGE_FAILED`
 */
export async function startPrefetch(parts: Foundation & UseCases, access: ConfiguredAccess) {
  const { config, state, metrics } = parts
  if (config.prefetch === undefined || config.mode === 'sealed') return undefined
  const { usedWithin, every, maxPercent } = config.prefetch
  const prefetched = await PrefetchedItems.load({ ...parts, records: state.records })
  const views = () => [...policiesInUse(config)].flatMap((name) => access.views.get(name) ?? [])
  const maxBytes = ((config.archives.maxSize ?? Number.POSITIVE_INFINITY) * maxPercent) / 100
  const common = { ...parts, usedWithinMs: usedWithin, prefetched }
  const prefetch = new Prefetch({
    ...common,
    everyMs: every,
    quota: new PrefetchShare({ ...common, maxBytes }),
    source: new AllowedSource({ ...common, views }),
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
