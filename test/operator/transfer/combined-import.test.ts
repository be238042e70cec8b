import { expect, test } from 'vitest'
import type { AdminClient } from '../../../src/operator/api/client.ts'
import { combineImportResults } from '../../../src/operator/transfer/combined-import.ts'
import { stubOf } from '../../fixtures/stub.ts'

test("a gap is stated as a fact only if the wanted list or the import's last file confirms it", async () => {
  const client = stubOf<AdminClient>({ request: async () => ({ items: [{ line: 'still wanted' }] }) })
  const first = [
    { reason: 'open', wanted: 'still wanted' },
    { reason: 'closed', wanted: 'arrived' },
    { reason: 'repeated' },
    { reason: 'unconfirmed' },
  ]
  const results = [first, [{ reason: 'repeated' }]].map((gaps) => ({ items: [], next: null, gaps }))
  const { gaps = [] } = await combineImportResults(client, results, [])
  expect(gaps.map(({ reason }) => reason)).toEqual([
    'open',
    'repeated',
    expect.stringMatching(/^unconfirmed \(.*a later file may have closed/),
  ])
})
