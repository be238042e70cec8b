import type { PrefetchFigures } from '../../admin-api/stock.ts'
import type { Config } from '../../config/schema.ts'
import { AllowedSource } from '../operations/prefetch/allowed-source.ts'
import { Prefetch } from '../operations/prefetch/prefetch.ts'
import { PrefetchShare } from '../operations/prefetch/prefetch-share.ts'
import { PrefetchedItems } from '../operations/prefetch/prefetched-items.ts'
import type { ConfiguredAccess } from './configured-access.ts'
import type { UseCaseParts } from './use-case-parts.ts'
import type { UseCases } from './use-cases.ts'

/** Prefetching in the background. */
export interface RunningPrefetch {
  figures(): PrefetchFigures
  /** Resolves when its work has ended after the shutdown. */
  readonly stopped: Promise<void>
}

/** Prefetches until the shutdown. @throws MirrorError `STORAGE_FAILED` */
export async function startPrefetch(
  { usedWithin, every, maxPercent }: NonNullable<Config['prefetch']>,
  parts: Omit<UseCaseParts, 'upstreams'> & { readonly useCases: UseCases; readonly access: ConfiguredAccess },
): Promise<RunningPrefetch> {
  const { config, useCases, access, state, pins, metrics, shutdown, now, log } = parts
  const prefetched = await PrefetchedItems.load({ ...useCases, records: state.records, now })
  const views = () => [...policiesInUse(config)].flatMap((name) => access.views.get(name) ?? [])
  const maxBytes = ((config.archives.maxSize ?? Number.POSITIVE_INFINITY) * maxPercent) / 100
  const common = { ...useCases, usedWithinMs: usedWithin, prefetched, shutdown, now, log }
  const prefetch = new Prefetch({
    ...common,
    everyMs: every,
    share: new PrefetchShare({ ...common, maxBytes, pins }),
    source: new AllowedSource({ ...common, views }),
  })
  metrics.onRead(() => metrics.prefetch.show(prefetched.figures()))
  return { figures: () => prefetched.figures(), stopped: prefetch.run() }
}

/** The names of the policies that callers can have; undefined stands for the common policy alone. */
function policiesInUse({ auth }: Config): Set<string | undefined> {
  if (auth === undefined) return new Set([undefined])
  const callers = [...Object.values(auth.tokens).filter(({ revoked }) => !revoked), ...auth.identities]
  return new Set([...callers.map(({ policy }) => policy), ...(auth.anonymous === 'refuse' ? [] : [auth.anonymous])])
}
