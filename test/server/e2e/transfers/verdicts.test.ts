import { execFile } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { readPreviousExport } from '../../../../src/operator/transfer/previous-export.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed } from './air-gap.ts'

const WAY_OUT = expect.stringMatching(/--no-strict .*strict=false/)
const airGap = new AirGapTestbed()
const address = (type: string) => `${REGISTRY_HOST}/acme/${type}`

async function warmProvider(type: string, version = '1.0.0', platforms = ['linux_amd64'], archiveBytes?: number) {
  await airGap.testbed.origin.publish({
    provider: `acme/${type}`,
    version,
    platforms,
    ...(archiveBytes && { archiveBytes }),
  })
  await airGap.run('warm', `${address(type)}@${version}`, '--platform=all')
}

async function postImport(mirror: TestMirror, file: string, query = '') {
  const headers = { 'content-type': 'application/x-tar' }
  return await requestAdmin(mirror, `/import${query}`, { method: 'POST', body: await readFile(file), headers })
}

describe('export', () => {
  test('fails for a pinned item that is not cached, unless a partial result is accepted', async () => {
    await warmProvider('present')
    await airGap.run('pin', 'set', 'partial', `${address('present')} 1.0.0`, `${address('absent')} 1.0.0`)
    const file = airGap.testbed.newPath()
    const failed = await runAdminCommand(airGap.online, 'export', file, '--pins=partial')
    expect([failed, existsSync(file)]).toMatchObject([{ code: 1, stderr: WAY_OUT }, false])
    expect(failed.stderr).toContain('absent 1.0.0 is left out')
    expect(await airGap.run('export', file, '--pins=partial', '--no-strict')).toContain('absent 1.0.0 is left out')

    for (const [path, options] of [
      ['/export'],
      ['/export/incremental', { method: 'POST', body: { after: [] } }],
    ] as const) {
      expect(await requestAdmin(airGap.online, `${path}?pins=partial`, options)).toMatchObject({
        status: 422,
        json: { code: 'EXPORT_INCOMPLETE', error: WAY_OUT, problems: [expect.stringContaining('absent 1.0.0')] },
      })
      const partial = await requestAdmin(airGap.online, `${path}?pins=partial&strict=false`, options)
      expect(partial).toMatchObject({ status: 200, headers: { 'terramirror-gaps': '1' } })
    }
  })

  test('to a static directory needs the providers of a pin set, but not its modules', async () => {
    await warmProvider('static')
    const exportSet = async (uncached: string) => {
      await airGap.run('pin', 'set', 'static', `${address('static')} 1.0.0`, `${address(uncached)} 1.0.0`)
      return await runAdminCommand(
        airGap.online,
        'export',
        airGap.testbed.newPath(),
        '--pins=static',
        '--layout=mirror',
      )
    }
    expect(await exportSet('absent/aws')).toMatchObject({ code: 0 })
    expect(await exportSet('absent')).toMatchObject({ code: 1 })
  })

  test('fails in the API if a release has changed since the previous export', async () => {
    await warmProvider('rebuilt')
    const { items } = await readPreviousExport(await airGap.export(address('rebuilt')), '')
    const request = (after: unknown) =>
      requestAdmin(airGap.online, `/export/incremental?prefix=${address('rebuilt')}`, {
        method: 'POST',
        body: { after },
      })
    expect(await request(items)).toMatchObject({ status: 200 })
    expect(await request(items.map((item) => ({ ...item, digest: 'a'.repeat(64) })))).toMatchObject({
      status: 422,
      json: { subcode: 'RELEASE_CHANGED', problems: [expect.stringContaining('rebuilt 1.0.0 linux_amd64 changed')] },
    })
  })
})

describe('import', () => {
  test('fails for a gap at a sealed mirror, but not at a mirror that can fetch the item', async () => {
    await warmProvider('narrowed', '1.0.0', ['linux_amd64', 'darwin_arm64'])
    const first = await airGap.export(address('narrowed'))
    await warmProvider('narrowed', '1.1.0')
    const second = await airGap.export(address('narrowed'))
    const stdout = expect.stringContaining('gap: ')
    const { sealed } = airGap
    expect(await runAdminCommand(sealed, 'import', first, second)).toMatchObject({ code: 1, stdout, stderr: WAY_OUT })
    expect(await runAdminCommand(sealed, 'import', second, '--no-strict')).toMatchObject({ code: 0, stdout })
    const accepted = await postImport(sealed, second, '?strict=false')
    expect(accepted).toMatchObject({ status: 200, json: { gaps: [{}] } })
    expect(await postImport(sealed, second)).toMatchObject({
      status: 422,
      json: { ...accepted.json, code: 'IMPORT_FAILED', error: WAY_OUT },
    })
    expect((await requestAdmin(sealed, '/audit?action=import')).json.items[0]).toMatchObject({ result: 'done' })

    await using online = await airGap.testbed.start()
    expect(await runAdminCommand(online, 'import', first, second)).toMatchObject({ code: 0, stdout })
    expect(await postImport(online, second)).toMatchObject({ status: 200, json: { gaps: [{}] } })
  })

  test('of a directory fails for a package that is listed without its zip, also in the API', async () => {
    await warmProvider('listed', '1.0.0', ['linux_amd64', 'darwin_arm64'])
    const { online, testbed } = airGap
    const exportDirectory = () => airGap.export(address('listed'), '--layout=mirror')
    const [whole, directory, tar] = [await exportDirectory(), await exportDirectory(), testbed.newPath()]
    await rm(`${directory}/${address('listed')}/terraform-provider-listed_1.0.0_darwin_arm64.zip`)
    const skipped = `${address('listed')} 1.0.0 darwin_arm64`
    const stdout = expect.stringContaining(skipped)
    expect(await runAdminCommand(online, 'import', directory)).toMatchObject({ code: 1, stdout, stderr: WAY_OUT })
    expect(await runAdminCommand(online, 'import', directory, whole)).toMatchObject({ code: 0 })

    await promisify(execFile)('tar', ['-cf', tar, '-C', directory, '.'])
    expect(await postImport(online, tar, '?layout=mirror')).toMatchObject({
      status: 422,
      json: { items: [{ outcome: 'held' }], skipped: [skipped] },
    })
    expect(await postImport(online, await airGap.export(address('listed')), '?layout=mirror')).toMatchObject({
      status: 400,
    })

    const index = `${directory}/${address('listed')}/index.json`
    const importBothWays = async (content: Buffer) => {
      await writeFile(index, content)
      await promisify(execFile)('tar', ['-cf', tar, '-C', directory, '.'])
      return [await runAdminCommand(online, 'import', directory), await postImport(online, tar, '?layout=mirror')]
    }
    const fromWindows = Buffer.from(`\uFEFF${await readFile(index, 'utf8')}`, 'utf16le')
    expect(await importBothWays(fromWindows)).toMatchObject([{ code: 1, stdout }, { json: { skipped: [skipped] } }])
    const notice = expect.stringContaining('index.json as JSON')
    expect(await importBothWays(Buffer.from('{'))).toMatchObject([{ stderr: notice }, { json: { changes: [notice] } }])
  })

  test.runIf(findGitHttpBackend())('fails for a branch that a/b replaces only if a pin set uses it', async () => {
    const [repository, name] = [await airGap.testbed.publish('renamed'), getGitItemName('renamed')]
    const transfer = async () => {
      airGap.testbed.expire()
      await airGap.run('warm', name)
      return await runAdminCommand(airGap.sealed, 'import', await airGap.export(name))
    }
    for (const branch of ['unused', 'used']) repository.git('branch', branch)
    await transfer()
    await runAdminCommand(airGap.sealed, 'warm', `--module=${name}?ref=used`, '--pin=team')
    for (const [branch, code] of Object.entries({ unused: 0, used: 1 })) {
      repository.git('branch', '--move', branch, `${branch}/next`)
      expect(await transfer()).toMatchObject({ code, stdout: expect.stringContaining(`no longer has ${branch},`) })
    }
  })
})

test.runIf(findGitHttpBackend())('an import says why a git section that was added is not in effect', async () => {
  await airGap.testbed.publish('added')
  await airGap.run('warm', getGitItemName('added'))
  const file = await airGap.export(getGitItemName('added'))
  await using mirror = await startMirror(airGap.testbed.options({ mode: 'sealed', git: {} }))
  const importAfter = async (settings: object) => {
    await mirror.reload(airGap.testbed.options({ mode: 'sealed', ...settings }).config ?? {})
    return (await runAdminCommand(mirror, 'import', file)).stdout
  }
  expect((await runAdminCommand(mirror, 'import', file)).stdout).toContain('A first "git" section needs a restart')
  expect(await importAfter({ misspelled: true })).toContain('has rejected the last change to its configuration')
  expect(await importAfter({})).toContain('already has a change to "git", which needs a restart')
  await mirror.restart()
  // From now on, a reload is enough.
  expect(await importAfter({ git: { 'other.example.test': { include: ['**'] } } })).toContain('to "git" (ORIGIN')
  expect(await importAfter({})).not.toContain('does not serve')
})

describe('an import into a cache with a limit', () => {
  const TYPES = ['big-a', 'big-b', 'big-c', 'big-d', 'big-e']
  /** Holds three of them. */
  const startSmall = () => airGap.testbed.start({ archives: { maxSize: '7.5MB' } })
  const exportEach = (...types: string[]) => Array.fromAsync(types, (type) => airGap.export(address(type)))
  const stderr = expect.stringMatching(/evicted \d imported items? \(.*big-a.*archives\.maxSize is 7\.5 MB/)

  beforeAll(async () => {
    for (const type of TYPES) await warmProvider(type, '1.0.0', ['linux_amd64'], 2_000_000)
  })

  test('fails if it evicts its own items, and names the limit', async () => {
    await using mirror = await startSmall()
    const file = await airGap.export(address('big-'))
    expect(await postImport(mirror, file)).toMatchObject({ status: 422, json: { error: stderr } })
    const notice = expect.stringContaining('archives.maxSize')
    expect(await runAdminCommand(mirror, 'import', file, '--no-strict')).toMatchObject({ code: 0, stderr: notice })
  })

  test.each([
    ['7.5MB', /is 7\.5 MB \(the change to archives\.maxSize needs a restart/],
    ['1MB', /already has a change to archives\.maxSize, which needs a restart/],
  ])('says so if a higher limit than %s is waiting for a restart', async (maxSize, message) => {
    await using mirror = await startMirror(airGap.testbed.options({ archives: { maxSize } }))
    await mirror.reload(airGap.testbed.options({ archives: { maxSize: '1GB' } }).config ?? {})
    const { stdout, stderr } = await runAdminCommand(mirror, 'import', await airGap.export(address('big-')))
    expect(stdout + stderr).toMatch(message)
  })

  test('fails if only its last item starts a trim, which must wait until the items are closed', async () => {
    await using mirror = await airGap.testbed.start({ archives: { maxSize: '10.2MB' } })
    const { status, json } = await postImport(mirror, await airGap.export(address('big-')))
    expect([status, json.error]).toEqual([422, expect.stringContaining('evicted 1 imported item')])
  })

  test('fails if a later file evicts the items of an earlier one', async () => {
    await using mirror = await startSmall()
    expect(await runAdminCommand(mirror, 'import', ...(await exportEach(...TYPES)))).toMatchObject({ code: 1, stderr })
  })

  test('succeeds if it evicts only other items, even if one of its own was cached before them', async () => {
    await using mirror = await startSmall()
    await runAdminCommand(mirror, 'import', ...(await exportEach('big-a', 'big-b', 'big-c')))
    // An archive is open while its `h1:` is computed, and cannot be evicted until then.
    await expect.poll(() => globSync('records/hashes/**/*.json', { cwd: mirror.dataDir })).toHaveLength(3)
    const { code, stdout } = await runAdminCommand(mirror, 'import', ...(await exportEach('big-a', 'big-d')), '--json')
    expect([code, JSON.parse(stdout).evicted.items[0]]).toEqual([0, `${address('big-b')} 1.0.0 linux_amd64`])
  })
})
