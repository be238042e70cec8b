import { execFileSync } from 'node:child_process'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { sha256Hex } from '../../../../src/server/store/digest.ts'
import { packExportArchive } from '../../../../src/server/store/disk/export-archive.ts'
import {
  corruptGitPack,
  GitTestbed,
  getGitItemName,
  moveReleaseTag,
  runAdminCommand,
} from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'

const ready = findGitHttpBackend() !== undefined
let testbed: GitTestbed
let mirror: TestMirror

beforeAll(async () => {
  testbed = await GitTestbed.open()
  mirror = await testbed.start()
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await testbed[Symbol.asyncDispose]()
})

/** The output of a command that must succeed. */
async function run(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runAdminCommand(mirror, ...args)
  expect(code, stdout + stderr).toBe(0)
  return stdout
}

describe.skipIf(!ready)('operator commands for git repositories', () => {
  test('list, show and stats treat a repository as one item, also after a restart', async () => {
    for (const name of ['net', 'network']) await testbed.publish(name)
    for (const name of ['net', 'net', 'network']) await testbed.clone(mirror, name)
    await mirror.restart()
    const list = async (...args: string[]) =>
      JSON.parse(await run('list', '--repositories', 'acme/NET', '--json', ...args))
    await expect
      .poll(() => list('--limit=1'))
      .toMatchObject({ items: [{ item: getGitItemName('net'), hits: 2, releaseTags: 1 }] })
    const { next, items } = await list('--limit=1')
    const rest = await list('--cursor', next)
    expect(rest).toMatchObject({ items: [{ item: getGitItemName('network') }], next: null })
    expect(await run('list', '--repositories')).toMatch(/^REPOSITORY +RELEASES +SIZE +CHANGED /)
    expect(await run('show', `${getGitItemName('net')}.git`)).toContain(`(${items[0].size} bytes)`)
    expect(JSON.parse(await run('stats', '--json')).repositories).toEqual({
      count: 2,
      bytes: items[0].size + rest.items[0].size,
    })
    expect(await run('export', testbed.newPath(), getGitItemName('net'))).toContain('exported 1 item,')
    expect((await runAdminCommand(mirror, 'show', getGitItemName('none'))).code).toBe(1)
  })

  test('refresh, show and explain report both the cached and the new commit of a moved tag', async () => {
    const repository = await testbed.publish('moved')
    const item = getGitItemName('moved')
    expect(await run('explain', item)).toContain(`${item} is not cached`)
    await testbed.clone(mirror, 'moved')
    const [first, second] = [repository.git('rev-parse', 'HEAD'), await moveReleaseTag(repository)]
    const both = `${first} is cached, ${second} is offered`
    expect(await runAdminCommand(mirror, 'refresh', item, 'v1.0.0')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(both),
    })
    expect(await run('show', item)).toContain(both)
    expect((await runAdminCommand(mirror, 'show', item.replace('git::', ''))).stderr).toContain(
      'a git repository is git::',
    )
    testbed.origin.reset()
    expect(await run('explain', `${item}.git?ref=v1.0.0`)).toContain(`to ${second}. Clients still get ${first}`)
    expect(await run('explain', item, 'main')).toContain(`Clients get commit ${second}`)
    expect(await run('explain', item, 'v9')).toContain('No such tag, branch or commit')
    expect(await run('explain', item.replace('acme', 'other'))).toContain('is hidden')
    expect(testbed.origin.requests).toEqual([])
  })

  test('refresh names every ref that has changed, and fails only for a release tag that was named', async () => {
    const repository = await testbed.publish('branches')
    const item = getGitItemName('branches')
    repository.git('branch', 'old')
    repository.git('tag', 'v1')
    await testbed.clone(mirror, 'branches')
    expect(await run('refresh', item)).toBe(`${item}: unchanged\n`)
    expect(await run('refresh', item, 'mian')).toBe(
      `${item} mian: the repository has no branch or tag with that name\n`,
    )

    const [first, second] = [repository.git('rev-parse', 'HEAD'), await repository.commit({ 'main.tf': '# two' })]
    repository.git('branch', '--move', 'old', 'new')
    repository.git('tag', '--force', 'v1')
    expect((await run('refresh', item)).trimEnd().split('\n')).toEqual([
      `${item}: updated`,
      `  moved: HEAD from ${first} to ${second}`,
      `  moved: main from ${first} to ${second}`,
      `  new: new at ${first}`,
      '  deleted: old',
      `  moved: v1 from ${first} to ${second}`,
    ])

    const third = await moveReleaseTag(repository)
    expect(JSON.parse(await run('refresh', item, 'main', '--json'))).toMatchObject({
      outcome: 'grown',
      added: [],
      updatedRefs: [{ ref: 'HEAD' }, { ref: 'main', from: second, to: third }],
      frozenTags: [{ ref: 'v1.0.0', from: first, to: third }],
    })
    for (const named of [[], ['v1']]) {
      const output = await run('refresh', item, ...named)
      expect(output).toContain(`frozen: v1.0.0: ${first} is cached, ${third} is offered`)
      expect(output).not.toContain('unchanged')
    }
  })

  test('purge removes a repository unless it is pinned, and its tags stay frozen without --forget', async () => {
    const repository = await testbed.publish('purged')
    const item = getGitItemName('purged')
    await testbed.clone(mirror, 'purged')
    await moveReleaseTag(repository)
    expect(await run('pin', 'set', 'kept', item)).toContain('1 cached')
    expect(await run('export', testbed.newPath(), '--pins=kept')).toContain('exported 1 item,')
    expect(await runAdminCommand(mirror, 'purge', item, '--yes')).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('1 kept'),
    })
    await run('pin', 'delete', 'kept')
    expect((await runAdminCommand(mirror, 'purge', item, 'v1.0.0', '--yes')).code).toBe(2)
    expect(await run('purge', item, '--yes')).toContain(`removed  ${item}`)
    expect(await run('list', '--repositories')).not.toContain(item)
    expect(await testbed.clone(mirror, 'purged', 'v1.0.0')).toBe('# one')
    await run('purge', item, '--yes', '--forget')
    expect(await testbed.clone(mirror, 'purged', 'v1.0.0')).toBe('# moved')
  })

  test('verify detects a damaged repository and clones it again', async () => {
    await testbed.publish('damaged')
    await testbed.clone(mirror, 'damaged')
    // Ends the check that follows a clone.
    await mirror.restart()
    await corruptGitPack(mirror, 'damaged')
    const found = await runAdminCommand(mirror, 'verify', getGitItemName('damaged'), '--no-repair')
    expect(found).toMatchObject({ code: 1, stdout: expect.stringContaining('its files were damaged') })
    await run('verify')
    await run('verify', 'git::', '--no-repair')
    expect(await testbed.clone(mirror, 'damaged')).toBe('# one')
  })
})

test.skipIf(!ready)('warm says that a repository is outside `include`', async () => {
  await using limited = await testbed.start()
  const { stdout, stderr } = await runAdminCommand(limited, 'warm', getGitItemName('net').replace('/acme/', '/other/'))
  expect(stdout + stderr).toContain('no `include` in the `git`')
})

test.skipIf(!ready)('warm pins a repository that is cached in another letter case', async () => {
  await testbed.publish('spelled')
  await run('warm', getGitItemName('spelled'))
  await run('warm', getGitItemName('Spelled'), '--pin', 'spelled')
  expect(await run('export', testbed.newPath(), '--pins=spelled')).toContain('exported 1 item,')
})

describe.skipIf(!ready)('exporting git repositories to a sealed mirror', () => {
  async function exportRepository(name: string): Promise<string> {
    const file = testbed.newPath()
    await run('warm', getGitItemName(name))
    await run('export', file, getGitItemName(name))
    return file
  }

  async function importFile(sealed: TestMirror, file: string): Promise<string> {
    const [{ outcome, code }] = JSON.parse((await runAdminCommand(sealed, 'import', file, '--json')).stdout).items
    return code ?? outcome
  }

  test('a sealed mirror serves its repositories after a restore that dropped empty directories', async () => {
    await testbed.publish('restored')
    await using sealed = await startMirror(testbed.options({ mode: 'sealed' }))
    await importFile(sealed, await exportRepository('restored'))
    await sealed.stop()
    execFileSync('find', [sealed.dataDir, '-type', 'd', '-empty', '-delete'])
    await sealed.start()
    expect(await testbed.clone(sealed, 'restored')).toBe('# one')
    expect(await runAdminCommand(sealed, 'verify')).toMatchObject({ code: 0 })
  })

  /** An export with any bytes in place of a bundle. */
  async function forgeExport(address: string, bytes: Buffer, digest = sha256Hex(bytes)): Promise<string> {
    async function* entries() {
      yield { kind: 'record', key: ['git-bundles', 'any'], document: { format: 1, address, digest } } as const
      yield { kind: 'blob', digest, size: bytes.length, bytes: [bytes] } as const
    }
    const file = testbed.newPath()
    await writeFile(file, packExportArchive(entries()))
    return file
  }

  test('an import never moves a release tag, and an older export never moves a branch', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const repository = await testbed.publish('carried')
    repository.git('checkout', '--quiet', '-b', 'trunk')
    const old = await exportRepository('carried')
    expect(await importFile(sealed, old)).toBe('done')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v2.0.0' })
    const since = new Date().toISOString()
    expect((await runAdminCommand(mirror, 'export', testbed.newPath(), '--since', since)).code).toBe(1)
    const recent = await exportRepository('carried')
    expect(await run('export', testbed.newPath(), '--since', since)).toContain('exported 1 item,')
    expect([await importFile(sealed, recent), await importFile(sealed, old)]).toEqual(['done', 'held'])
    expect((await runAdminCommand(sealed, 'import', old)).stdout).toMatch(/trunk did not move.*No action is needed/)
    expect(await testbed.clone(sealed, 'carried')).toBe('# two')

    await corruptGitPack(sealed, 'carried')
    expect((await runAdminCommand(sealed, 'verify')).stdout).toContain('import it again')
    expect(await importFile(sealed, recent)).toBe('done')

    await moveReleaseTag(repository)
    await run('refresh', getGitItemName('carried'), 'v1.0.0', '--accept')
    expect(await importFile(sealed, await exportRepository('carried'))).toBe('RELEASE_CHANGED')
    expect((await runAdminCommand(sealed, 'explain', getGitItemName('carried'), 'v1.0.0')).stdout).toMatch(
      /moved this tag.*import/,
    )
    expect(await testbed.clone(sealed, 'carried', 'v1.0.0')).toBe('# one')
    expect(await testbed.clone(sealed, 'carried')).toBe('# moved')
  })

  test('imports follow a branch that was rolled back or rebased, in any import order', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const repository = await testbed.publish('rewritten')
    await repository.commit({ 'main.tf': '# bad' })
    const bad = await exportRepository('rewritten')
    repository.git('reset', '--quiet', '--hard', 'HEAD~')
    const rolledBack = await exportRepository('rewritten')
    await repository.commit({ 'main.tf': '# rebased' })
    const rebased = await exportRepository('rewritten')
    for (const file of [bad, rolledBack, bad]) await importFile(sealed, file)
    expect(await testbed.clone(sealed, 'rewritten')).toBe('# one')
    for (const file of [rebased, bad]) await importFile(sealed, file)
    expect(await testbed.clone(sealed, 'rewritten')).toBe('# rebased')
  })

  test('an older export moves no branch if the clocks of the two mirrors differ', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const repository = await testbed.publish('skewed')
    const exportAhead = async (content: string, hours: number): Promise<string> => {
      await repository.commit({ 'main.tf': content })
      const now = Date.now
      using _clock = vi.spyOn(Date, 'now').mockImplementation(() => now() + hours * 3_600_000)
      return await exportRepository('skewed')
    }
    const [old, recent] = [await exportAhead('# old', 1), await exportAhead('# recent', 2)]
    for (const file of [recent, old]) await importFile(sealed, file)
    expect(await testbed.clone(sealed, 'skewed')).toBe('# recent')
    await importFile(sealed, await exportAhead('# corrected', 0))
    expect(await testbed.clone(sealed, 'skewed')).toBe('# corrected')
  })

  test('an export includes a warmed commit whose branch was deleted after it was cached', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const repository = await testbed.publish('squashed')
    repository.git('checkout', '--quiet', '-b', 'feature')
    await repository.commit({ 'main.tf': '# feature' })
    const source = `${getGitItemName('squashed')}?ref=${repository.git('rev-parse', 'HEAD')}`
    repository.git('checkout', '--quiet', 'main')
    await run('warm', '--module', source)
    repository.git('branch', '-D', 'feature')
    await run('warm', '--module', source, '--no-strict')
    await importFile(sealed, await exportRepository('squashed'))
    expect(await runAdminCommand(sealed, 'warm', '--module', source, '--no-strict')).toMatchObject({ code: 0 })
  })

  test('importing an older export does not bring back a replaced default branch, tag or branch', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const repository = await testbed.publish('rebranded')
    repository.git('tag', 'stable')
    for (const branch of ['v1', 'fix']) repository.git('branch', branch)
    const old = await exportRepository('rebranded')
    repository.git('tag', '--delete', 'stable')
    repository.git('branch', '--delete', 'v1', 'fix')
    repository.git('branch', '--move', 'trunk')
    await repository.commit({ 'main.tf': '# two' }, { tag: 'v1' })
    for (const branch of ['stable', 'fix/a']) repository.git('branch', branch)
    await runAdminCommand(sealed, 'import', old, await exportRepository('rebranded'), old)
    expect(await testbed.clone(sealed, 'rebranded')).toBe('# two')
    for (const ref of ['stable', 'v1', 'fix/a']) expect(await testbed.clone(sealed, 'rebranded', ref)).toBe('# two')
  })

  test('export --since includes a repository whose only change is its default branch', async () => {
    const repository = await testbed.publish('switched')
    repository.git('branch', 'next')
    await run('warm', '--module', getGitItemName('switched'))
    const since = new Date().toISOString()
    repository.git('checkout', '--quiet', 'next')
    await run('warm', '--module', getGitItemName('switched'))
    expect(await run('export', testbed.newPath(), '--since', since)).toContain('exported 1 item,')
  })

  test('while the git host is down, warm --strict fails for a branch, but not for a release tag', async () => {
    await testbed.publish('unchecked')
    await run('warm', '--module', getGitItemName('unchecked'))
    using _down = testbed.origin.fault({ kind: 'git' }, { status: 403 })
    await run('warm', '--strict', '--module', `${getGitItemName('unchecked')}?ref=v1.0.0`)
    expect(await runAdminCommand(mirror, 'warm', '--strict', '--module', getGitItemName('unchecked'))).toMatchObject({
      code: 1,
      stdout: expect.stringContaining('may be outdated'),
    })
  })

  test('import rejects git bundles that are damaged, dangerous, too large or not included, and stores nothing', async () => {
    await using sealed = await testbed.start({ mode: 'sealed', archives: { maxArchiveSize: '20kB' } })
    const repository = await testbed.publish('forged')
    const bundle = (): Promise<Buffer> => {
      const file = testbed.newPath()
      repository.git('bundle', 'create', '--quiet', file, '--all')
      return readFile(file)
    }
    const good = await bundle()
    await repository.directory.write({ entries: `100644 blob ${repository.git('rev-parse', 'HEAD:main.tf')}\t.GIT\n` })
    const tree = String(repository.directory.run('sh', '-c', 'git mktree < entries')).trim()
    repository.git('branch', 'evil', repository.git('commit-tree', '-m', 'evil', tree))
    const item = getGitItemName('forged')
    const evil = await forgeExport(item, await bundle())
    expect((await runAdminCommand(sealed, 'import', evil)).stdout).toContain('hasDotgit')
    expect(await importFile(sealed, await forgeExport(item, good.subarray(1), sha256Hex(good)))).toBe(
      'CHECKSUM_MISMATCH',
    )
    expect(await importFile(sealed, await forgeExport(item, good.subarray(0, -30)))).toBe('MODULE_INVALID')
    expect(await importFile(sealed, await forgeExport(item, Buffer.from(`gitdir: ${repository.path}/.git\n`)))).toBe(
      'MODULE_INVALID',
    )
    expect(await importFile(sealed, await forgeExport(item, Buffer.alloc(30_000)))).toBe('UPSTREAM_TOO_LARGE')
    expect(await importFile(sealed, await forgeExport(item.replace('acme', 'other'), good))).toBe('ORIGIN_NOT_ALLOWED')
    expect(await readdir(sealed.dataDir)).not.toContain('git')
    expect((await readdir(join(sealed.dataDir, 'tmp'))).filter((name) => name.startsWith('work-'))).toEqual([])
    expect([await importFile(sealed, await forgeExport(item, good)), await importFile(sealed, evil)]).toEqual([
      'done',
      'MODULE_INVALID',
    ])
  })
})
