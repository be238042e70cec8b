import { writeFile } from 'node:fs/promises'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'

const PLATFORMS = ['darwin_arm64', 'linux_amd64']
const BASE_PATH = `/v1/providers/${REGISTRY_HOST}/acme`

let testbed: GitTestbed
let parent: TestMirror
let sources: Record<'seed' | 'parent', Record<string, unknown>>

beforeAll(async () => {
  testbed = await GitTestbed.open()
  parent = await testbed.start()
  for (const name of ['plain', 'stated']) {
    const provider = `acme/${name}`
    await testbed.origin.publish({ provider, version: '1.0.0', platforms: PLATFORMS, packages: name === 'stated' })
    for (const platform of PLATFORMS) await parent.archive(provider, '1.0.0', platform)
  }
  const seed = testbed.newPath()
  expect(await runAdminCommand(parent, 'export', seed)).toMatchObject({ code: 0 })
  const caFile = testbed.newPath()
  await writeFile(caFile, parent.caPem)
  sources = { seed: { seed }, parent: { parent: { url: parent.url, caFile } } }
})
afterAll(async () => {
  await parent[Symbol.asyncDispose]()
  await testbed[Symbol.asyncDispose]()
})

async function install(mirror: TestMirror, name: string, platform: string): Promise<void> {
  const metadata = await mirror.request(`${BASE_PATH}/${name}/1.0.0/download/${platform.replace('_', '/')}`)
  const archive = await mirror.archive(`acme/${name}`, '1.0.0', platform)
  expect([metadata.status, archive.status]).toEqual([200, 200])
}

async function listPlatformsWithH1(mirror: TestMirror, userAgent = 'Terraform/1.11.4'): Promise<string[]> {
  const { archives } = (await mirror.version('acme/plain', '1.0.0', { headers: { 'user-agent': userAgent } })).json()
  return PLATFORMS.filter((platform) => String(archives[platform].hashes).includes('h1:'))
}

async function countComputedHashes(mirror: TestMirror): Promise<number> {
  const { stdout } = await runAdminCommand(mirror, 'list', '--json')
  return new Set(stdout.match(/h1:[^"]+/g)).size
}

test.each(['seed', 'parent'] as const)('with a %s, only the h1 that a client requests is computed', async (source) => {
  await using sidecar = await testbed.start(sources[source])
  for (const platform of PLATFORMS) await install(sidecar, 'plain', platform)
  expect(await listPlatformsWithH1(sidecar)).toEqual([])
  const path = `${BASE_PATH}/plain/1.0.0/hashes/linux_amd64`
  expect((await sidecar.request(path)).json()).toEqual((await parent.request(path)).json())
  expect(await listPlatformsWithH1(sidecar)).toEqual(['linux_amd64'])
})

test('Terraform 0.13 gets the h1 of every platform in a seed', async () => {
  await using sidecar = await testbed.start(sources.seed)
  expect(await listPlatformsWithH1(sidecar, 'Terraform/0.13.7')).toEqual(PLATFORMS)
})

test('with uncompressed archives, every h1 of a seed is computed', async () => {
  await using sidecar = await testbed.start({ ...sources.seed, archives: { uncompressed: true } })
  await expect.poll(() => listPlatformsWithH1(sidecar)).toEqual(PLATFORMS)
})

test("a sidecar checks the h1 in its parent's packages field only when it serves the field again", async () => {
  await using sidecar = await testbed.start(sources.parent)
  await install(sidecar, 'stated', 'linux_amd64')
  // Archives are hashed in order, so an earlier computation would end before this one.
  await install(sidecar, 'plain', 'linux_amd64')
  await sidecar.request(`${BASE_PATH}/plain/1.0.0/hashes/linux_amd64`)
  expect(await countComputedHashes(sidecar)).toBe(1)
  await install(sidecar, 'stated', 'linux_amd64')
  await expect.poll(() => countComputedHashes(sidecar)).toBe(2)
})

test('with uncompressed archives, a sidecar computes the h1 right after the download', async () => {
  await using sidecar = await testbed.start({ ...sources.parent, archives: { uncompressed: true } })
  await install(sidecar, 'plain', 'linux_amd64')
  await expect.poll(() => countComputedHashes(sidecar)).toBe(1)
})
