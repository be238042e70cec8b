import { expect, test } from 'vitest'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { cacheWidgetInBucket, listLocallyCachedItems } from './fleet-client.ts'

const openFleet = useFleetS3Server('memory')

test.runIf(process.env.HEAVY)('export --after and its import count the items that only the bucket has', async () => {
  await using online = await openFleet()
  await using airGap = await openFleet()
  const startSealed = () => airGap.start({ origin: online.origin, config: { mode: 'sealed' } })
  const first = await online.start()
  await cacheWidgetInBucket(online, first, '1.0.0')
  await runAdminCommand(first, 'export', 'week-1.tar')
  await runAdminCommand(await startSealed(), 'import', 'week-1.tar')
  await cacheWidgetInBucket(online, first, '2.0.0')

  const empty = await online.start()
  const { stdout } = await runAdminCommand(empty, 'export', 'week-2.tar', '--after', 'week-1.tar', '--strict')
  expect(stdout).toContain('1 item (1 omitted)')
  expect(await listLocallyCachedItems(empty)).toEqual([expect.stringContaining('2.0.0')])
  expect(await runAdminCommand(await startSealed(), 'import', 'week-2.tar', '--strict')).toMatchObject({ code: 0 })
})
