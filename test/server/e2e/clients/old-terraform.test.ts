import { afterAll, beforeAll, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

/* Terraform 0.13 accepts only `h1:` hashes, which nobody knows before the archive is cached. */

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

test.each(['the first to ask', 'second, after a client that needs none'])('%s gets an h1 hash', async (place) => {
  const provider = `acme/${place === 'the first to ask' ? 'first' : 'second'}`
  const release = await origin.publish({ provider, version: '1.0.0' })
  if (provider === 'acme/second') for (let each = 0; each < 3; each++) await mirror.version(provider, '1.0.0')
  expect(origin.count(`archive ${provider}`)).toBe(0)
  const answer = await mirror.version(provider, '1.0.0', { headers: { 'user-agent': 'Terraform/0.13.7' } })
  const { h1, sha256 } = release.package('linux_amd64')
  expect(answer.json().archives.linux_amd64.hashes).toEqual([`zh:${sha256}`, h1])
})

test('an archive that cannot be had does not keep the document from the client', async () => {
  await origin.publish({ provider: 'acme/broken', version: '1.0.0' })
  origin.fault({ kind: 'archive', provider: 'acme/broken' }, { status: 404 })
  const answer = await mirror.version('acme/broken', '1.0.0', { headers: { 'user-agent': 'Terraform/0.13.7' } })
  expect([answer.status, answer.json().archives.linux_amd64.hashes.length]).toEqual([200, 1])
})
