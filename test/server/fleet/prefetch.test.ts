import { expect, test } from 'vitest'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import {
  cacheWidgetInBucket,
  downloadWidgetProvider,
  expectAdminSuccess,
  listLocallyCachedItems,
} from './fleet-client.ts'

const openFleet = useFleetS3Server('memory')

test.each(['', '?forget=true'])(
  'a replica does not prefetch a version that another replica purged with DELETE%s',
  async (query) => {
    await using fleet = await openFleet()
    const first = await fleet.start({ config: { freshness: { versions: '1ms' } } })
    for (const version of ['1.0.0', '1.1.0', '2.0.0']) await cacheWidgetInBucket(fleet, first, version)
    await expectAdminSuccess(first, `DELETE /packages/${REGISTRY_HOST}/acme/widget/1.1.0${query}`)
    const second = await fleet.start({ config: { prefetch: { every: '100ms' } } })
    await downloadWidgetProvider(second, '1.0.0')
    await expect.poll(() => listLocallyCachedItems(second)).toContain('acme/widget 2.0.0 linux_amd64')
    expect(await listLocallyCachedItems(second)).toHaveLength(2)
  },
)
