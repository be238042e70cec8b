import { expect, test } from 'vitest'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { LINUX_PLATFORM, TestFleet, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { startS3Server } from '../fleet/s3-server.ts'
import { signInToConsole } from '../ui/console-client.ts'
import {
  getMetadataPaths,
  getStatusAndErrorCode,
  getTestToken,
  SHARED_REGISTRY_HOST,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

test("a fleet's links and console sessions do not work with another shared.key", async () => {
  await using server = await startS3Server('memory')
  await using fleet = await TestFleet.open(server)
  await fleet.origin.publish({ provider: WIDGET_PROVIDER, version: '1.0.0', platforms: [LINUX_PLATFORM] })
  const config = { ...twoTeamsConfig(), admin: { token: getTestToken('main') } }
  const first = await fleet.start({ config })
  const session = await signInToConsole(first, getTestToken('main'))
  const { version } = getMetadataPaths(`${SHARED_REGISTRY_HOST}/acme`)
  const { url } = (await first.request(version, withTestToken('red'))).json().archives[LINUX_PLATFORM]
  const link = new URL(url, new URL(version, first.url)).pathname
  const useBoth = async (replica: TestMirror) => [
    await getStatusAndErrorCode(replica.request(link)),
    (await session.open('jobs', replica)).status,
  ]
  expect(await useBoth(first)).toEqual(['200', 200])

  // A replica with another key cannot join the same bucket.
  await using rekeyed = await TestFleet.open(server)
  const second = await rekeyed.start({ config, shared: { key: 'n'.repeat(32) } })
  expect(await useBoth(second)).toEqual(['403 LINK_INVALID', 401])
})
