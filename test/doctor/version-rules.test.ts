import { afterAll, beforeAll, expect, test } from 'vitest'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { createDoctorFixture } from './doctor-fixture.ts'

const PUBLIC = 'registry.terraform.io'
const IN_HOUSE = 'tf.acme.test'
let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin({ isPlain: true })
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  origin.publishModule({ module: 'acme/net/aws', version: '1.0.0', location: 'https://files.example.test/net.zip' })
})
afterAll(() => origin[Symbol.asyncDispose]())

async function examine(patterns: string[], { origins = {}, isOffline = false } = {}) {
  await using fixture = await createDoctorFixture(origin, {
    defaultOrigin: PUBLIC,
    origins: { [PUBLIC]: { url: origin.site }, [IN_HOUSE]: { filesystem: './in-house' }, ...origins },
    policy: { versions: Object.fromEntries(patterns.map((pattern) => [pattern, '!= 1.0.0'])) },
  })
  await fixture.write(`in-house/modules/team/secret/aws/1.0.0/main.tf`, '')
  const { lines } = await fixture.runDoctor({ providers: [], isOffline })
  return lines.filter((line) => /^\w+ version rules/.test(line))
}

test('doctor accepts version rules for items that exist, for wildcards and for programs', async () => {
  const patterns = ['*/acme/widget', 'acme/net/aws', `${IN_HOUSE}/team/secret/aws`, '*/nobody/*', 'tofu']
  expect(await examine(patterns)).toEqual([expect.stringMatching(/^ok /)])
})

test.each([
  ['*/acme/net', 'provider'],
  ['*/acme/widgett', 'provider'],
  [`${IN_HOUSE}/team/secret`, 'provider'],
  ['*/acme/net/google', 'module'],
])('doctor warns that %s matches no %s', async (pattern, kind) => {
  const text = `warning version rules: ${pattern} in "versions" may match nothing: no origin has a ${kind}`
  expect(await examine(['*/acme/widget', pattern])).toEqual([expect.stringContaining(text)])
})

test('doctor does not tell a public registry the name of a private item', async () => {
  expect(await examine(['*/team/secret/aws'])).toEqual([expect.stringMatching(/^ok /)])
  expect(JSON.stringify(origin.requests)).not.toContain('secret/aws')
})

test('doctor does not call an item missing if it could not look everywhere', async () => {
  await using failing = await startOrigin({ isPlain: true })
  failing.fault({ kind: 'discovery' }, { status: 500 })
  for (const options of [
    { isOffline: true },
    { origins: { '*.acme.test': {} } },
    { origins: { 'down.acme.test': { url: failing.site } } },
  ]) {
    expect(await examine(['*/team/unknown'], options)).toEqual([expect.stringMatching(/^skipped /)])
  }
  expect(JSON.stringify(origin.requests)).not.toContain('team/unknown')
})
