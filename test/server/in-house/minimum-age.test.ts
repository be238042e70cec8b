import { utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { runCommand } from '../../fixtures/run-command.ts'
import { operate } from '../access/two-teams.ts'
import {
  directoryWith,
  HOST,
  inHouse,
  moduleVersions,
  NETWORK,
  publishing,
  serve,
  write,
  zipOf,
} from './in-house-fixture.ts'

test('publish names the policies that hide a version, and suggests an exception for only that version', async () => {
  const root = await directoryWith()
  const policies = { slow: { modules: {}, minimumAge: '7d' }, other: { providers: {} } }
  const minimumAgeFor = { [`${HOST}/*/*/*`]: '3d' }
  await using mirror = await serve(root, {}, { policy: { minimumAgeFor }, policies })
  const files = await directoryWith({ 'main.tf': 'locals {}' })
  const publish = async (version: string) =>
    (await runCommand(await publishing(mirror, [files, NETWORK, version]))).stdout
  const output = await publish('1.0.0')
  expect(output).toContain(`add "${NETWORK} 1.0.0": 0s to policy.minimumAgeFor`)
  expect(output).toContain('is hidden by policies.slow.minimumAge')
  expect(output).not.toContain('policies.other')
  await publish('1.1.0')
  expect(await moduleVersions(mirror)).toEqual([])

  const policy = { minimumAgeFor: { ...minimumAgeFor, [`${NETWORK} 1.0.0`]: '0s' } }
  await mirror.reload(inHouse(root, {}, { policy }).config ?? {})
  expect(await moduleVersions(mirror)).toEqual(['1.0.0'])
  expect(await publish('1.0.0')).not.toContain('Warning')
  expect(await operate(mirror, 'explain', NETWORK)).toMatch(/too new until \S+ \(1\.1\.0\)/)
})

test('a version keeps its age when its files are copied again', async () => {
  const zipName = (version: string) => `modules/team/network/aws/${version}.zip`
  const zip = zipOf({ 'main.tf': 'locals {}' })
  const root = await directoryWith({ [zipName('1.0.0')]: zip })
  await utimes(join(root, zipName('1.0.0')), new Date('2020-01-01'), new Date('2020-01-01'))
  await using mirror = await serve(root, {}, { policy: { minimumAge: '3d' } })
  expect(await moduleVersions(mirror)).toEqual(['1.0.0'])
  await write(root, { [zipName('1.0.0')]: zip, [zipName('1.1.0')]: zip })
  await mirror.restart()
  expect(await operate(mirror, 'refresh', NETWORK)).toContain('1.1.0')
  expect(await moduleVersions(mirror)).toEqual(['1.0.0'])
})
