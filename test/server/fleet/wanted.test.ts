import { expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket } from './fleet-client.ts'

const openFleet = useFleetS3Server('memory')

async function listWanted(replica: TestMirror): Promise<string[]> {
  return (await requestAdmin(replica, '/wanted')).text.match(/acme\/[^"]+/g) ?? []
}

test('the wanted list has the cache misses of all replicas, until any replica caches the item', async () => {
  await using fleet = await openFleet()
  const config = { mode: 'sealed', admin: { listen: { port: 0 } } }
  const [first, second] = [await fleet.start({ config }), await fleet.start({ config })]
  await first.archive('acme/widget', '1.0.0', 'linux_amd64')
  await second.index('acme/gadget')
  await listWanted(first)
  expect(await listWanted(second)).toEqual(['acme/gadget latest', 'acme/widget 1.0.0 linux_amd64'])

  await cacheWidgetInBucket(fleet, await fleet.start(), '1.0.0')
  await expect.poll(() => listWanted(first)).toEqual(['acme/gadget latest'])
})
