import { utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { runCommand } from '../../fixtures/run-command.ts'
import { runOperatorCommand } from '../access/two-teams.ts'
import {
  buildExecutableZip,
  buildPublishArguments,
  fetchModuleVersions,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  inHouseMirrorOptions,
  startInHouseMirror,
  tempDirectoryWithFiles,
  writeFileTree,
} from './in-house-fixture.ts'

test('publish names the policies that hide a version, and suggests an exception for only that version', async () => {
  const root = await tempDirectoryWithFiles()
  const policies = { slow: { modules: {}, minimumAge: '7d' }, other: { providers: {} } }
  const minimumAgeFor = { [`${IN_HOUSE_HOST}/*/*/*`]: '3d' }
  await using mirror = await startInHouseMirror(root, {}, { policy: { minimumAgeFor }, policies })
  const files = await tempDirectoryWithFiles({ 'main.tf': 'locals {}' })
  const publish = async (version: string) =>
    (await runCommand(await buildPublishArguments(mirror, [files, IN_HOUSE_MODULE, version]))).stdout
  const output = await publish('1.0.0')
  expect(output).toContain(`add "${IN_HOUSE_MODULE} 1.0.0": 0s to policy.minimumAgeFor`)
  expect(output).toContain('is hidden by policies.slow.minimumAge')
  expect(output).not.toContain('policies.other')
  await publish('1.1.0')
  expect(await fetchModuleVersions(mirror)).toEqual([])

  const policy = { minimumAgeFor: { ...minimumAgeFor, [`${IN_HOUSE_MODULE} 1.0.0`]: '0s' } }
  await mirror.reload(inHouseMirrorOptions(root, {}, { policy }).config ?? {})
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
  expect(await publish('1.0.0')).not.toContain('Warning')
  expect(await runOperatorCommand(mirror, 'explain', IN_HOUSE_MODULE)).toMatch(/too new until \S+ \(1\.1\.0\)/)
})

test('a version keeps its age when its files are copied again', async () => {
  const zipName = (version: string) => `modules/team/network/aws/${version}.zip`
  const zip = buildExecutableZip({ 'main.tf': 'locals {}' })
  const root = await tempDirectoryWithFiles({ [zipName('1.0.0')]: zip })
  await utimes(join(root, zipName('1.0.0')), new Date('2020-01-01'), new Date('2020-01-01'))
  await using mirror = await startInHouseMirror(root, {}, { policy: { minimumAge: '3d' } })
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
  await writeFileTree(root, { [zipName('1.0.0')]: zip, [zipName('1.1.0')]: zip })
  await mirror.restart()
  expect(await runOperatorCommand(mirror, 'refresh', IN_HOUSE_MODULE)).toContain('1.1.0')
  expect(await fetchModuleVersions(mirror)).toEqual(['1.0.0'])
})
