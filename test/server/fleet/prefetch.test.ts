import { expect, test } from 'vitest'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { useEngine } from './fleet.suite.ts'
import { cachedAt, cacheWidget, download, operate } from './fleet-client.ts'

const openFleet = useEngine('memory')

test.each(['', '?forget=true'])(
  'a replica does not prefetch a version that another replica purged with DELETE%s',
  async (query) => {
    await using fleet = await openFleet()
    const first = await fleet.start({ config: { freshness: { versions: '1ms' } } })
    for (const version of ['1.0.0', '1.1.0', '2.0.0']) await cacheWidget(fleet, first, version)
    await operate(first, `DELETE /packages/${HOST}/acme/widget/1.1.0${query}`)
    const second = await fleet.start({ config: { prefetch: { every: '100ms' } } })
    await download(second, '1.0.0')
    await expect.poll(() => cachedAt(second)).toContain('acme/widget 2.0.0 linux_amd64')
    expect(await cachedAt(second)).toHaveLength(2)
  },
)
