import { expect, test } from 'vitest'
import { createIdentityConfig, TestJwtSigningKey } from '../access/issuer.ts'
import { ISSUER_HOST } from '../access/two-teams.ts'
import { useFleetS3Server } from './fleet.suite.ts'

const openFleet = useFleetS3Server('memory')

test('a new replica accepts a JWT while its issuer is down', async () => {
  await using fleet = await openFleet()
  const { origin } = fleet
  const asJob = { headers: { authorization: `Bearer ${new TestJwtSigningKey().publishAt(origin).jwt()}` } }
  const config = {
    auth: { identities: [createIdentityConfig(origin)] },
    policies: { red: {} },
    upstream: { retries: 0 },
  }
  const queryNewReplica = async () => (await (await fleet.start({ config })).request('/v1/client', asJob)).status
  expect(await queryNewReplica()).toBe(200)
  await expect.poll(() => fleet.objects('issuers/')).toHaveLength(1)
  origin.fault({ host: ISSUER_HOST }, { status: 503 })
  expect(await queryNewReplica()).toBe(200)
})
