import { writeFile } from 'node:fs/promises'
import { Gzip } from 'fflate'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { parseServedLocation, requestModuleDownload } from '../../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'

const MODULE = 'acme/net/aws'
const SOURCES = ['parent', 'seed', 'seedInPlace'] as const

let testbed: GitTestbed
let parent: TestMirror
let settings: Record<(typeof SOURCES)[number], Record<string, unknown>>

beforeAll(async () => {
  testbed = await GitTestbed.open()
  parent = await testbed.start()
  publishModuleFiles(testbed.origin, MODULE, '1.0.0', { 'main.tf': '# root', 'my dir/main.tf': '# below' })
  const location = `https://${testbed.origin.hosts[0]}/files/acme-net-aws-1.0.0.zip//my dir`
  testbed.origin.publishModule({ module: MODULE, version: '2.0.0', location })
  publishModuleFiles(testbed.origin, MODULE, '3.0.0', { 'main.tf': '# later' })
  await download(parent, '1.0.0')
  const seed = await exportParent()
  const caFile = testbed.newPath()
  await writeFile(caFile, parent.caPem)
  settings = {
    parent: { parent: { url: parent.url, caFile } },
    seed: { seed },
    seedInPlace: { seed, seedInPlace: true },
  }
})
afterAll(async () => {
  await parent[Symbol.asyncDispose]()
  await testbed[Symbol.asyncDispose]()
})

async function exportParent(): Promise<string> {
  const path = testbed.newPath()
  expect(await runAdminCommand(parent, 'export', path)).toMatchObject({ code: 0 })
  return path
}

async function download(mirror: TestMirror, version: string): Promise<Buffer> {
  const { path } = parseServedLocation(await requestModuleDownload(mirror, MODULE, version), MODULE, version)
  const { status, body } = await mirror.request(path)
  expect(status).toBe(200)
  return body
}

test.each(SOURCES)("with %s, a sidecar serves a module's archive without compressing it again", async (source) => {
  using compress = vi.spyOn(Gzip.prototype, 'push')
  await using sidecar = await testbed.start(settings[source])
  expect(await download(sidecar, '1.0.0')).toEqual(await download(parent, '1.0.0'))
  expect(compress).not.toHaveBeenCalled()
})

test('a manual import repacks modules, also in a mirror with a seed', async () => {
  await download(parent, '3.0.0')
  const file = await exportParent()
  await using sidecar = await testbed.start(settings.seed)
  using compress = vi.spyOn(Gzip.prototype, 'push')
  // 3.0.0 lacks a directory of 1.0.0, which is a gap.
  expect(await runAdminCommand(sidecar, 'import', file, '--no-strict')).toMatchObject({ code: 0 })
  expect(compress).toHaveBeenCalled()
})

test("a module whose subdirectory needs an escaped copy has the parent's bytes", async () => {
  const expected = await download(parent, '2.0.0')
  for (const config of [settings.parent, { seed: await exportParent() }]) {
    await using sidecar = await testbed.start(config)
    expect(await download(sidecar, '2.0.0')).toEqual(expected)
  }
})
