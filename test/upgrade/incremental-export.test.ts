import { existsSync } from 'node:fs'
import { expect, inject, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../fixtures/git-testbed.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { writeExportWithLongestLists } from '../server/e2e/transfers/longest-lists.ts'
import { buildRelease } from './build-release.ts'

const RELEASE_1_0 = 'd831bb7'

test.runIf(process.env.HEAVY !== undefined)(
  'release 1.0 imports exports from --after, writes their predecessor, and rejects the flag (only in npm run test:large)',
  { timeout: 600_000 },
  async () => {
    await using testbed = await GitTestbed.open()
    const program = [process.execPath, buildRelease(RELEASE_1_0, testbed.newPath(), inject('userEnvironment'))] as const
    await using old = await spawnMirror({ ...testbed.options({ mode: 'sealed' }), program })
    await using online = await testbed.start()
    const [provider, module] = [`${REGISTRY_HOST}/acme/widget`, `${REGISTRY_HOST}/acme/net/aws`]
    const [repository, name] = [await testbed.publish('net'), getGitItemName('net')]
    await testbed.origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    for (const version of ['1.0.0', '2.0.0'])
      testbed.origin.publishModule({ module: 'acme/net/aws', version, location: `${name}.git?ref=v1.0.0` })
    const exportFrom = async (mirror: Parameters<typeof runAdminCommand>[0], ...args: string[]) => {
      const file = testbed.newPath()
      expect(await runAdminCommand(mirror, 'export', file, ...args)).toMatchObject({ code: 0 })
      return file
    }
    const importIntoOld = async (file: string): Promise<string[]> => {
      const { code, stdout, stderr } = await runAdminCommand(old, 'import', file, '--strict', '--json')
      expect(code, stdout + stderr).toBe(0)
      return JSON.parse(stdout).items.map(({ item }: { item: string }) => item)
    }
    await runAdminCommand(online, 'warm', provider, `${module}@1.0.0`, name, '--platform=linux_amd64')
    const only = await exportFrom(online, provider)
    await importIntoOld(await exportFrom(online))

    let previous = await exportFrom(old)
    const changes: [string, () => Promise<unknown>][] = [
      // Its exports do not identify the refs.
      [name, async () => undefined],
      [`${provider} 1.0.0 darwin_arm64`, () => online.archive('acme/widget', '1.0.0', 'darwin_arm64')],
      [`${module} 2.0.0`, () => runAdminCommand(online, 'warm', `${module}@2.0.0`)],
      [name, () => repository.commit({ 'main.tf': '# two' }).then(() => runAdminCommand(online, 'refresh', name))],
    ]
    for (const [item, change] of changes) {
      await change()
      previous = await exportFrom(online, '--after', previous)
      expect(await importIntoOld(previous)).toEqual([item])
    }
    expect(await testbed.clone(old, 'net')).toBe('# two')
    await importIntoOld(await writeExportWithLongestLists(only, testbed.newPath()))

    const file = testbed.newPath()
    const stderr = expect.stringContaining('too old and does not support this yet (--after)')
    expect(await runAdminCommand(old, 'export', file, '--after', previous)).toMatchObject({ code: 1, stderr })
    expect(existsSync(file)).toBe(false)
  },
)
