import { expect, test } from 'vitest'
import { IssuerKey, identityEntry } from '../access/issuer.ts'
import { ISSUER_HOST } from '../access/two-teams.ts'
import { useEngine } from './fleet.suite.ts'

const openFleet = useEngine('memory')

test('a new replica accepts a JWT while its issuer is down', async () => {
  await using fleet = await openFleet()
  const { origin } = fleet
  const asJob = { headers: { authorization: `Bearer ${new IssuerKey().publishAt(origin).jwt()}` } }
  const config = { auth: { identities: [identityEntry(origin)] }, policies: { red: {} }, upstream: { retries: 0 } }
  const queryNewReplica = async () => (await (await fleet.start({ config })).request('/v1/client', asJob)).status
  expect(await queryNewReplica()).toBe(200)
  await expect.poll(() => fleet.objects('issuers/')).toHaveLength(1)
  origin.fault({ host: ISSUER_HOST }, { status: 503 })
  expect(await queryNewReplica()).toBe(200)
})
