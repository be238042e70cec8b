import { chmod } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { PROGRAM } from '../../programs.ts'
import {
  buildExecutableZip,
  buildReleaseFiles,
  captureCommandOutput,
  fetchModuleVersions,
  fetchProviderVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  inHouseMirrorOptions,
  tempDirectoryWithFiles,
  writeFileTree,
} from './in-house-fixture.ts'

/** With these capabilities, root reads every file. */
const WITHOUT_OVERRIDE = ['setpriv', '--bounding-set=-dac_override,-dac_read_search', ...PROGRAM] as const

test('an unreadable version stays listed and returns 502, so clients do not install an older version', async () => {
  const zip = buildExecutableZip({ 'main.tf': 'locals {}' })
  const modules = ['network/aws/1.0.0.zip', 'network/aws/1.1.0.zip', 'closed/aws/1.0.0.zip']
  const root = await tempDirectoryWithFiles(Object.fromEntries(modules.map((name) => [`modules/team/${name}`, zip])))
  for (const version of ['1.0.0', '1.1.0', '1.2.0']) {
    await writeFileTree(
      join(root, IN_HOUSE_PROVIDER, version),
      await buildReleaseFiles(version, { platforms: ['linux_amd64'] }),
    )
  }
  const archive = 'modules/team/network/aws/1.1.0.zip'
  const unreadable = [
    archive,
    'modules/team/closed/aws',
    `${IN_HOUSE_PROVIDER}/1.1.0`,
    `${IN_HOUSE_PROVIDER}/1.2.0/terraform-provider-tool_1.2.0_linux_amd64.zip`,
  ]
  await using cleanup = new AsyncDisposableStack()
  for (const path of unreadable) {
    await chmod(join(root, path), 0)
    cleanup.defer(() => chmod(join(root, path), 0o755))
  }
  await using mirror = await spawnMirror({
    ...inHouseMirrorOptions(root),
    ...(process.getuid?.() === 0 && { program: WITHOUT_OVERRIDE }),
  })

  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0', '1.1.0'])
  expect(await fetchProviderVersions(mirror)).toEqual(['1.0.0', '1.1.0', '1.2.0'])
  for (const path of [
    `/v1/modules/${IN_HOUSE_MODULE}/1.1.0/download`,
    `/v1/modules/${IN_HOUSE_HOST}/team/closed/aws/versions`,
    `/providers/${IN_HOUSE_PROVIDER}/1.1.0.json`,
    `/v1/providers/${IN_HOUSE_PROVIDER}/1.2.0/download/linux/amd64`,
  ]) {
    const { status, body } = await mirror.request(path)
    expect([path, status, body.toString()]).toEqual([path, 502, expect.stringContaining('cannot be read (EACCES)')])
  }
  expect((await mirror.version(IN_HOUSE_PROVIDER, '1.0.0')).status).toBe(200)
  expect(await captureCommandOutput(mirror, 'list', '--modules')).toMatch(/^0 .*network\/aws +1\.0\.0/s)
  const exported = await captureCommandOutput(mirror, 'export', join(await tempDirectoryWithFiles(), 'all.tar'))
  expect(exported).toMatch(/^1 /)
  for (const path of unreadable) expect(exported).toContain(`${path} of ${IN_HOUSE_HOST} is left out`)
  const source = await tempDirectoryWithFiles({ 'main.tf': 'locals {}' })
  expect(await captureCommandOutput(mirror, 'publish', source, IN_HOUSE_MODULE, '1.1.0')).toContain(
    `Cannot read ${join(root, archive)}`,
  )
})
