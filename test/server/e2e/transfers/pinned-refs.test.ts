import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { gitClientEnv } from '../../../fixtures/git-client.ts'
import type { GitRepository } from '../../../fixtures/git-source-fixture.ts'
import { damage, itemOf, operate } from '../../../fixtures/git-stage.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { moduleCalls } from '../../../fixtures/module-client.ts'
import { gitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { AirGap, requires } from './air-gap.ts'

const ready = gitHttpBackend() !== undefined
const gap = new AirGap()
const source = (name: string, ref?: string) => `--module=${itemOf(name)}${ref ? `?ref=${ref}` : ''}`

async function move(name: string, repository: GitRepository, text: string): Promise<void> {
  await repository.commit({ 'main.tf': text })
  await gap.run('refresh', itemOf(name))
}

/** Publishes a repository with the branch `fix`, and returns that branch's commit. */
async function publishBranch(name: string): Promise<[GitRepository, string]> {
  const repository = await gap.stage.publish(name)
  repository.git('checkout', '--quiet', '-b', 'fix')
  const commit = await repository.commit({ 'main.tf': '# fix' })
  repository.git('checkout', '--quiet', 'main')
  return [repository, commit]
}

describe.skipIf(!ready)('the export of a pin set', () => {
  test('has branches, moving tags and the default branch as they were warmed, also after a restart', async () => {
    const [repository] = await publishBranch('held')
    repository.git('tag', 'v1')
    await gap.pin('held', source('held'), source('held', 'v1'), source('held', 'origin/fix'))
    repository.git('branch', '--move', 'trunk')
    repository.git('branch', '-D', 'fix')
    await repository.commit({ 'main.tf': '# two' })
    repository.git('tag', '--force', 'v1')
    repository.git('branch', 'fix/other')
    await gap.online.restart()
    await gap.run('refresh', itemOf('held'))

    expect(await gap.run('export', gap.stage.newPath(), '--pins', 'held', '--strict')).toContain(
      'v1 is exported as it was warmed',
    )
    await gap.carry('held')
    const texts = await Promise.all(['HEAD', 'v1', 'fix', 'trunk'].map((ref) => gap.checkOut('held', ref)))
    expect(texts).toEqual(['# one', '# one', '# fix', '# two'])
  })

  test('neither advances nor rolls back a branch that only another set uses', async () => {
    const repository = await gap.stage.publish('teams')
    await gap.pin('branch', source('teams', 'main'))
    await gap.carry('branch')
    await move('teams', repository, '# two')
    const carryTag = async () => {
      await gap.pin('tag', source('teams', 'v1.0.0'))
      await gap.carry('tag')
      return await gap.checkOut('teams', 'main')
    }
    expect(await carryTag()).toBe('# one')
    await operate(gap.sealed, 'import', await gap.export(itemOf('teams')))
    expect(await carryTag()).toBe('# two')
  })

  test('delivers the later warm of a branch, whatever the order of the exports', async () => {
    const repository = await gap.stage.publish('ordered')
    await gap.pin('early', source('ordered', 'main'))
    await repository.commit({ 'main.tf': '# two' })
    await gap.pin('late', source('ordered', 'main'))
    await move('ordered', repository, '# three')
    for (const set of ['early', 'late']) await gap.carry(set)
    expect((await gap.carry('early')).stdout).toContain('main did not move')
    expect(await gap.checkOut('ordered', 'main')).toBe('# two')
  })

  test('does not bring back an earlier default branch, nor does a stale ref keep out a newer one', async () => {
    const [repository] = await publishBranch('renamed')
    await gap.pin('before', source('renamed'))
    await gap.pin('after', source('renamed', 'fix'))
    await gap.carry('before')
    repository.git('branch', '-D', 'fix')
    repository.git('checkout', '--quiet', '-b', 'trunk')
    await repository.commit({ 'main.tf': '# two' })
    await operate(gap.online, 'warm', source('renamed'), source('renamed', 'fix'), '--pin', 'after')
    for (const set of ['after', 'before']) await gap.carry(set)
    expect(await gap.checkOut('renamed', 'HEAD')).toBe('# two')
  })

  test('fails and names a pinned commit that neither the mirror nor the origin has', async () => {
    const [repository, commit] = await publishBranch('gone')
    await gap.pin('gone', source('gone', 'fix'))
    repository.git('branch', '-D', 'fix')
    repository.git('-c', 'gc.reflogExpire=now', 'gc', '--quiet', '--prune=now')
    await damage(gap.online, 'gone')
    // Verifying a copy can take longer than a reverse proxy waits, so the response has begun when the damage is found.
    const first = await operate(gap.online, 'export', gap.stage.newPath(), '--pins', 'gone')
    expect(first).toMatchObject({ code: 1, stderr: expect.stringContaining("check the mirror's log") })
    await expect.poll(() => gap.online.logText).toContain(`no longer has commit ${commit}`)
    const result = await operate(gap.online, 'export', gap.stage.newPath(), '--pins', 'gone')
    expect(result).toMatchObject({ code: 1, stderr: expect.stringContaining(`no longer has commit ${commit}`) })
  })
})

describe.skipIf(!ready)('a commit that loses its branch', () => {
  test('stays in clones and exports for as long as it is pinned', async () => {
    const [repository, commit] = await publishBranch('squashed')
    await gap.pin('squashed', source('squashed', commit.slice(0, 8)))
    repository.git('branch', '-D', 'fix')
    await gap.pin('squashed', source('squashed', commit.slice(0, 8)))
    await gap.carry('squashed')
    for (const mirror of [gap.online, gap.sealed]) expect(await gap.checkOut('squashed', commit, mirror)).toBe('# fix')
    await gap.run('pin', 'delete', 'squashed')
    await gap.run('refresh', itemOf('squashed'))
    await expect(gap.checkOut('squashed', commit, gap.online)).rejects.toThrow('git checkout')
  })

  test('is exported if it was pinned only afterward', async () => {
    const [repository, commit] = await publishBranch('overtaken')
    const { id } = JSON.parse(await gap.run('warm', source('overtaken', commit), '--json', '--quiet'))
    repository.git('branch', '-D', 'fix')
    await gap.run('refresh', itemOf('overtaken'))
    await gap.run('pin', 'set', 'overtaken', '--job', id)
    await gap.carry('overtaken')
    expect(await gap.checkOut('overtaken', commit)).toBe('# fix')
  })

  test('stays in the air gap without any pin', async () => {
    const [repository, commit] = await publishBranch('rebased')
    for (const tip of ['fix', 'main']) {
      repository.git('branch', '--force', 'fix', tip)
      await gap.run('warm', itemOf('rebased'))
      await operate(gap.sealed, 'import', await gap.export(itemOf('rebased')))
    }
    expect([await gap.checkOut('rebased', 'fix'), await gap.checkOut('rebased', commit)]).toEqual(['# one', '# fix'])
  })
})

test.runIf(ready && terraformAvailable())(
  'warm --strict accepts exactly the refs that the client can install',
  async () => {
    const [repository, commit] = await publishBranch('forms')
    const orphan = repository.git('commit-tree', '-m', 'orphan', 'HEAD^{tree}')
    repository.git('update-ref', 'refs/pull/1/head', orphan)
    const names = ['fix', 'origin/fix', 'refs/heads/main', 'refs/heads/fix', 'tags/v1.0.0', 'HEAD', commit]
    const env = await gitClientEnv(gap.online, gap.stage.folder.path)
    for (const ref of [...names, ...names.map((name) => `${name}&depth=1`), orphan]) {
      await using workspace = await createWorkspace({ providers: {}, caPem: gap.online.caPem, cliConfig: '', env })
      await writeFile(
        join(workspace.dir, 'main.tf'),
        moduleCalls({ m: { source: `${itemOf('forms')}.git?ref=${ref}` } }),
      )
      const warmed = await operate(gap.online, 'warm', workspace.dir, '--strict', '--pin', 'forms')
      expect(warmed.code, `${ref}: ${warmed.stdout}`).toBe((await workspace.run(['get'])).code)
    }
    await gap.run('warm', source('forms', orphan))
  },
)

describe.skipIf(!ready)('an incomplete warm', () => {
  const show = async (set: string) => JSON.parse(await gap.run('pin', 'show', set, '--json'))

  test.each([
    ['a syntax error', 'locals {'],
    ['a provider that does not exist', requires('absent')],
    ['a source that is not mirrored', moduleCalls({ m: { source: 's3::https://s3.example.test/m.zip' } })],
  ])('with %s only adds to its set, which is marked until a warm is complete', async (_, broken) => {
    const [old, added] = [gap.stage.origin.unusedProvider(), gap.stage.origin.unusedProvider()]
    for (const provider of [old, added]) await gap.stage.origin.publish({ provider, version: '1.0.0' })
    await gap.pin('partial', old)
    const warmed = await operate(
      gap.online,
      'warm',
      added,
      await gap.write({ 'a/main.tf': '', 'b/main.tf': broken }),
      '--pin',
      'partial',
    )
    const items = [old, added].map((provider) => `${HOST}/${provider} 1.0.0 linux_amd64`)
    expect((await show('partial')).items).toEqual(items.toSorted())
    const file = gap.stage.newPath()
    for (const output of [
      warmed.stderr,
      await gap.run('pin', 'list'),
      await gap.run('export', file, '--pins', 'partial'),
    ])
      expect(output).toContain('incomplete')
    expect((await operate(gap.online, 'export', file, '--pins', 'partial', '--strict')).code).toBe(1)

    await gap.pin('partial', added)
    expect((await show('partial')).items).toEqual(items.slice(1))
    await gap.export('--pins', 'partial', '--strict')
  })

  test('keeps a branch at its earlier commit if an item failed, but not for a source that is never mirrored', async () => {
    const repository = await gap.stage.publish('failing')
    await gap.pin('failing', source('failing', 'main'))
    const elsewhere = moduleCalls({ m: { source: 's3::https://s3.example.test/m.zip' } })
    for (const [text, expected] of [
      [requires('absent'), '# one'],
      [elsewhere, elsewhere],
    ] as const) {
      await repository.commit({ 'main.tf': text })
      expect((await operate(gap.online, 'warm', source('failing', 'main'), '--pin', 'failing')).code).toBe(1)
      await gap.carry('failing')
      expect(await gap.checkOut('failing', 'main')).toBe(expected)
    }
  })
})
