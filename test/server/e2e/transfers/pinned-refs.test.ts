import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import type { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { corruptGitPack, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { AirGapTestbed, formatProviderRequirement } from './air-gap.ts'

const ready = findGitHttpBackend() !== undefined
const airGap = new AirGapTestbed()
const source = (name: string, ref?: string) => `--module=${getGitItemName(name)}${ref ? `?ref=${ref}` : ''}`

async function move(name: string, repository: TestGitRepository, text: string): Promise<void> {
  await repository.commit({ 'main.tf': text })
  await airGap.run('refresh', getGitItemName(name))
}

/** Publishes a repository with the branch `fix`, and returns that branch's commit. */
async function publishBranch(name: string): Promise<[TestGitRepository, string]> {
  const repository = await airGap.testbed.publish(name)
  repository.git('checkout', '--quiet', '-b', 'fix')
  const commit = await repository.commit({ 'main.tf': '# fix' })
  repository.git('checkout', '--quiet', 'main')
  return [repository, commit]
}

describe.skipIf(!ready)('the export of a pin set', () => {
  test('a pin set exports branches, moving tags and the default branch as they were warmed', async () => {
    const [repository] = await publishBranch('held')
    repository.git('tag', 'v1')
    await airGap.pin('held', source('held'), source('held', 'v1'), source('held', 'origin/fix'))
    repository.git('branch', '--move', 'trunk')
    repository.git('branch', '-D', 'fix')
    await repository.commit({ 'main.tf': '# two' })
    repository.git('tag', '--force', 'v1')
    repository.git('branch', 'fix/other')
    await airGap.online.restart()
    await airGap.run('refresh', getGitItemName('held'))

    expect(await airGap.run('export', airGap.testbed.newPath(), '--pins', 'held')).toContain(
      'v1 is exported as it was warmed',
    )
    await airGap.transfer('held')
    const texts = await Promise.all(['HEAD', 'v1', 'fix', 'trunk'].map((ref) => airGap.checkOut('held', ref)))
    expect(texts).toEqual(['# one', '# one', '# fix', '# two'])
  })

  test("a pin set's export neither advances nor rolls back a branch that only another set uses", async () => {
    const repository = await airGap.testbed.publish('teams')
    await airGap.pin('branch', source('teams', 'main'))
    await airGap.transfer('branch')
    await move('teams', repository, '# two')
    const transferTag = async () => {
      await airGap.pin('tag', source('teams', 'v1.0.0'))
      await airGap.transfer('tag')
      return await airGap.checkOut('teams', 'main')
    }
    expect(await transferTag()).toBe('# one')
    await runAdminCommand(airGap.sealed, 'import', await airGap.export(getGitItemName('teams')))
    expect(await transferTag()).toBe('# two')
  })

  test('the most recently warmed commit of a branch wins, whatever the order of the exports', async () => {
    const repository = await airGap.testbed.publish('ordered')
    await airGap.pin('early', source('ordered', 'main'))
    await repository.commit({ 'main.tf': '# two' })
    await airGap.pin('late', source('ordered', 'main'))
    await move('ordered', repository, '# three')
    for (const set of ['early', 'late']) await airGap.transfer(set)
    expect((await airGap.transfer('early')).stdout).toContain('main did not move')
    expect(await airGap.checkOut('ordered', 'main')).toBe('# two')
  })

  test('an older pin set does not restore an earlier default branch, and a stale ref does not block a newer one', async () => {
    const [repository] = await publishBranch('renamed')
    await airGap.pin('before', source('renamed'))
    await airGap.pin('after', source('renamed', 'fix'))
    await airGap.transfer('before')
    repository.git('branch', '-D', 'fix')
    repository.git('checkout', '--quiet', '-b', 'trunk')
    await repository.commit({ 'main.tf': '# two' })
    await runAdminCommand(airGap.online, 'warm', source('renamed'), source('renamed', 'fix'), '--pin', 'after')
    for (const set of ['after', 'before']) await airGap.transfer(set)
    expect(await airGap.checkOut('renamed', 'HEAD')).toBe('# two')
  })

  test('export fails and names a pinned commit that neither the mirror nor the origin has', async () => {
    const [repository, commit] = await publishBranch('gone')
    await airGap.pin('gone', source('gone', 'fix'))
    repository.git('branch', '-D', 'fix')
    repository.git('-c', 'gc.reflogExpire=now', 'gc', '--quiet', '--prune=now')
    await corruptGitPack(airGap.online, 'gone')
    // Verifying a copy can take longer than a reverse proxy waits, so the response has begun when the damage is found.
    const first = await runAdminCommand(airGap.online, 'export', airGap.testbed.newPath(), '--pins', 'gone')
    expect(first).toMatchObject({ code: 1, stderr: expect.stringContaining("check the mirror's log") })
    await expect.poll(() => airGap.online.logText).toContain(`no longer has commit ${commit}`)
    const result = await runAdminCommand(airGap.online, 'export', airGap.testbed.newPath(), '--pins', 'gone')
    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining(`no longer has commit ${commit}`) })
  })
})

describe.skipIf(!ready)('a commit that loses its branch', () => {
  test('a commit whose branch was deleted stays in clones and exports for as long as it is pinned', async () => {
    const [repository, commit] = await publishBranch('squashed')
    await airGap.pin('squashed', source('squashed', commit.slice(0, 8)))
    repository.git('branch', '-D', 'fix')
    await airGap.pin('squashed', source('squashed', commit.slice(0, 8)))
    await airGap.transfer('squashed')
    for (const mirror of [airGap.online, airGap.sealed])
      expect(await airGap.checkOut('squashed', commit, mirror)).toBe('# fix')
    await airGap.run('pin', 'delete', 'squashed')
    await airGap.run('refresh', getGitItemName('squashed'))
    await expect(airGap.checkOut('squashed', commit, airGap.online)).rejects.toThrow('git checkout')
  })

  test('a commit is exported even if it was pinned only after its branch was deleted', async () => {
    const [repository, commit] = await publishBranch('overtaken')
    const { id } = JSON.parse(await airGap.run('warm', source('overtaken', commit), '--json', '--quiet'))
    repository.git('branch', '-D', 'fix')
    await airGap.run('refresh', getGitItemName('overtaken'))
    await airGap.run('pin', 'set', 'overtaken', '--job', id)
    await airGap.transfer('overtaken')
    expect(await airGap.checkOut('overtaken', commit)).toBe('# fix')
  })

  test('a commit that was rebased away stays available in the sealed mirror without a pin', async () => {
    const [repository, commit] = await publishBranch('rebased')
    for (const tip of ['fix', 'main']) {
      repository.git('branch', '--force', 'fix', tip)
      await airGap.run('warm', getGitItemName('rebased'))
      await runAdminCommand(airGap.sealed, 'import', await airGap.export(getGitItemName('rebased')))
    }
    expect([await airGap.checkOut('rebased', 'fix'), await airGap.checkOut('rebased', commit)]).toEqual([
      '# one',
      '# fix',
    ])
  })
})

test.runIf(ready && terraformAvailable())('warm accepts exactly the refs that the client can install', async () => {
  const [repository, commit] = await publishBranch('forms')
  const orphan = repository.git('commit-tree', '-m', 'orphan', 'HEAD^{tree}')
  repository.git('update-ref', 'refs/pull/1/head', orphan)
  const names = ['fix', 'origin/fix', 'refs/heads/main', 'refs/heads/fix', 'tags/v1.0.0', 'HEAD', commit]
  const env = await gitClientEnv(airGap.online, airGap.testbed.directory.path)
  for (const ref of [...names, ...names.map((name) => `${name}&depth=1`), orphan]) {
    await using workspace = await createWorkspace({ providers: {}, caPem: airGap.online.caPem, cliConfig: '', env })
    await writeFile(
      join(workspace.dir, 'main.tf'),
      formatModuleCalls({ m: { source: `${getGitItemName('forms')}.git?ref=${ref}` } }),
    )
    const warmed = await runAdminCommand(airGap.online, 'warm', workspace.dir, '--pin', 'forms')
    expect(warmed.code, `${ref}: ${warmed.stdout}`).toBe((await workspace.run(['get'])).code)
  }
  await airGap.run('warm', source('forms', orphan), '--no-strict')
})

describe.skipIf(!ready)('an incomplete warm', () => {
  const show = async (set: string) => JSON.parse(await airGap.run('pin', 'show', set, '--json'))

  test.each([
    ['a syntax error', 'locals {'],
    ['a provider that does not exist', formatProviderRequirement('absent')],
    ['a source that is not mirrored', formatModuleCalls({ m: { source: 's3::https://s3.example.test/m.zip' } })],
  ])('a warm with %s only adds to its pin set, which is marked incomplete until a warm succeeds', async (_, broken) => {
    const [old, added] = [airGap.testbed.origin.unusedProvider(), airGap.testbed.origin.unusedProvider()]
    for (const provider of [old, added]) await airGap.testbed.origin.publish({ provider, version: '1.0.0' })
    await airGap.pin('partial', old)
    const warmed = await runAdminCommand(
      airGap.online,
      'warm',
      added,
      await airGap.write({ 'a/main.tf': '', 'b/main.tf': broken }),
      '--pin',
      'partial',
    )
    const items = [old, added].map((provider) => `${REGISTRY_HOST}/${provider} 1.0.0 linux_amd64`)
    expect((await show('partial')).items).toEqual(items.toSorted())
    const file = airGap.testbed.newPath()
    for (const output of [
      warmed.stderr,
      await airGap.run('pin', 'list'),
      await airGap.run('export', file, '--pins', 'partial', '--no-strict'),
    ])
      expect(output).toContain('incomplete')
    expect((await runAdminCommand(airGap.online, 'export', file, '--pins', 'partial')).code).toBe(1)

    await airGap.pin('partial', added)
    expect((await show('partial')).items).toEqual(items.slice(1))
    await airGap.export('--pins', 'partial')
  })

  test('a failed dependency keeps a pinned branch at its earlier commit, but an unmirrored source does not', async () => {
    const repository = await airGap.testbed.publish('failing')
    await airGap.pin('failing', source('failing', 'main'))
    const elsewhere = formatModuleCalls({ m: { source: 's3::https://s3.example.test/m.zip' } })
    for (const [text, expected] of [
      [formatProviderRequirement('absent'), '# one'],
      [elsewhere, elsewhere],
    ] as const) {
      await repository.commit({ 'main.tf': text })
      expect((await runAdminCommand(airGap.online, 'warm', source('failing', 'main'), '--pin', 'failing')).code).toBe(1)
      await airGap.transfer('failing')
      expect(await airGap.checkOut('failing', 'main')).toBe(expected)
    }
  })
})
