import { readFile, rm, writeFile } from 'node:fs/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { BareRepositoryStore } from '../../../../src/server/upstream/repository/bare-repository-store.ts'
import {
  corruptGitPack,
  getGitItemName,
  listGitPacks,
  moveReleaseTag,
  runAdminCommand,
} from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed } from './air-gap.ts'

const airGap = new AirGapTestbed()
const importFiles = (...files: string[]) => runAdminCommand(airGap.sealed, 'import', ...files)

async function exportRepository(name: string): Promise<string> {
  await airGap.run('warm', getGitItemName(name))
  return await airGap.export(getGitItemName(name))
}

function spyOnUnpacking() {
  const spy = vi.spyOn(BareRepositoryStore.prototype, 'import')
  onTestFinished(() => spy.mockRestore())
  return spy
}

describe.runIf(findGitHttpBackend())('an export with the refs of the last import', () => {
  test('is not unpacked, but outranks an earlier export that arrives late', async () => {
    const repository = await airGap.testbed.publish('back')
    const first = await exportRepository('back')
    await repository.commit({ 'main.tf': '# two' })
    const late = await exportRepository('back')
    repository.git('reset', '--hard', 'HEAD^')
    const third = await exportRepository('back')
    const unpacking = spyOnUnpacking()
    expect(await importFiles(first, third, first)).toMatchObject({ code: 0 })
    expect(unpacking).toHaveBeenCalledOnce()
    await importFiles(late)
    expect(await airGap.checkOut('back', 'main')).toBe('# one')

    repository.git('reset', '--hard', 'ORIG_HEAD')
    await importFiles(await exportRepository('back'))
    expect(await airGap.checkOut('back', 'main'), 'the late refs with a new date').toBe('# two')
  })

  test('brings back a purged or damaged repository', async () => {
    await airGap.testbed.publish('broken')
    const file = await exportRepository('broken')
    await importFiles(file)
    const losses = [
      () => runAdminCommand(airGap.sealed, 'purge', getGitItemName('broken'), '--yes'),
      () => corruptGitPack(airGap.sealed, 'broken'),
      async () => Promise.all((await listGitPacks(airGap.sealed, 'broken')).map((pack) => rm(pack))),
    ]
    for (const lose of losses) {
      await lose()
      const { stdout, stderr } = await importFiles(file, '--json')
      expect(JSON.parse(stdout).items, stderr).toMatchObject([{ outcome: 'done' }])
    }
    expect(await airGap.checkOut('broken', 'main')).toBe('# one')
  })

  test('still fails if it is damaged, or moves a release tag', async () => {
    const repository = await airGap.testbed.publish('failing')
    const file = await exportRepository('failing')
    await importFiles(file)
    await writeFile(file, (await readFile(file, 'latin1')).replace('PACK', 'XXXX'), 'latin1')
    expect((await importFiles(file, '--json')).stdout).toContain('CHECKSUM_MISMATCH')
    await moveReleaseTag(repository)
    await airGap.run('refresh', getGitItemName('failing'), 'v1.0.0', '--accept')
    const moved = await exportRepository('failing')
    for (const _ of [1, 2]) expect((await importFiles(moved, '--json')).stdout).toContain('RELEASE_CHANGED')
  })

  test('outranks a late export of a registry module that follows a branch', async () => {
    const [repository, source] = [await airGap.testbed.publish('module'), `${REGISTRY_HOST}/acme/back/aws`]
    const location = `${getGitItemName('module')}.git?ref=main`
    airGap.testbed.origin.publishModule({ module: 'acme/back/aws', version: '1.0.0', location })
    await airGap.run('warm', `${source}@1.0.0`)
    const exportState = async (text: string) => {
      await repository.commit({ 'main.tf': text })
      airGap.testbed.expire()
      await airGap.run('refresh', source, '1.0.0')
      return await airGap.export(source)
    }
    const [first, late, third] = [await exportState('# a'), await exportState('# b'), await exportState('# a')]
    await importFiles(first, third)
    expect(JSON.parse((await importFiles(late, '--json')).stdout).items).toMatchObject([{ outcome: 'held' }])
  })
})
