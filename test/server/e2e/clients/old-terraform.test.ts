import { afterAll, beforeAll, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'

/** Terraform 0.13 accepts only `h1:` hashes, which are unknown until the archive is cached. */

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

test.each(['as the first client', 'after a client that needs none'])(
  'Terraform 0.13 gets an h1 hash %s',
  async (order) => {
    const provider = `acme/${order === 'as the first client' ? 'first' : 'second'}`
    const release = await origin.publish({ provider, version: '1.0.0' })
    if (provider === 'acme/second') for (let each = 0; each < 3; each++) await mirror.version(provider, '1.0.0')
    expect(origin.count(`archive ${provider}`)).toBe(0)
    const response = await mirror.version(provider, '1.0.0', { headers: { 'user-agent': 'Terraform/0.13.7' } })
    const { h1, sha256 } = release.package('linux_amd64')
    expect(response.json().archives.linux_amd64.hashes).toEqual([`zh:${sha256}`, h1])
  },
)

test('Terraform 0.13 still gets VERSION.json if the archive cannot be downloaded', async () => {
  await origin.publish({ provider: 'acme/broken', version: '1.0.0' })
  origin.fault({ kind: 'archive', provider: 'acme/broken' }, { status: 404 })
  const response = await mirror.version('acme/broken', '1.0.0', { headers: { 'user-agent': 'Terraform/0.13.7' } })
  expect([response.status, response.json().archives.linux_amd64.hashes.length]).toEqual([200, 1])
})
