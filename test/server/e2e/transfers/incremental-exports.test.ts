import { mkdir, readFile, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { MAX_PREVIOUS_ITEMS } from '../../../../src/admin-api/incremental-export.ts'
import { packTar } from '../../../../src/base/files/tar.ts'
import { runDiagnostics } from '../../../../src/doctor/diagnostics.ts'
import { freePort } from '../../../fixtures/free-port.ts'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import type { PublishProviderOptions } from '../../../fixtures/origin/release.ts'
import { AirGapTestbed } from './air-gap.ts'
import { writeExportWithLongestLists } from './longest-lists.ts'

const airGap = new AirGapTestbed()
const nameOf = (type: string, version = '1.0.0', platform = 'linux_amd64') =>
  `${REGISTRY_HOST}/acme/${type} ${version} ${platform}`
const listWanted = async (mirror = airGap.sealed) => (await runAdminCommand(mirror, 'wanted')).stdout

async function cache(type: string, version: string, options: Partial<PublishProviderOptions> = {}, at = airGap.online) {
  await airGap.testbed.origin.publish({ provider: `acme/${type}`, version, platforms: ['linux_amd64'], ...options })
  airGap.testbed.expire(600_000)
  expect((await at.archive(`acme/${type}`, version, 'linux_amd64')).status).toBe(200)
}

async function importStrictly(file: string, mirror: TestMirror = airGap.sealed) {
  const { code, stdout } = await runAdminCommand(mirror, 'import', file, '--json')
  const { items, gaps }: { items: { item: string }[]; gaps: { reason: string; wanted?: string }[] } = JSON.parse(stdout)
  return { code, items: items.map(({ item }) => item), gaps }
}

/** Each call of the result exports the selection after its previous export. */
function createChain(...selection: string[]): (...flags: string[]) => Promise<string> {
  let previous: string | undefined
  return async (...flags) => {
    previous = await airGap.export(...selection, ...flags, ...(previous ? ['--after', previous] : []))
    return previous
  }
}

describe('providers', () => {
  test('with a fifth of the items changed, the file is about a fifth of the size, week after week', async () => {
    const next = createChain('--pins=fifth')
    const versions = Array.from({ length: 7 }, (_, minor) => `1.${minor}.0`)
    for (const version of versions) await cache('fifth', version, { archiveBytes: 300_000 })
    const sizes: number[] = []
    for (const week of [0, 1, 2]) {
      const pinned = versions.slice(week, week + 5)
      await airGap.pin('fifth', ...pinned.map((version) => `acme/fifth@${version}`), '--platform=linux_amd64')
      const file = await next()
      const items = pinned.slice(week === 0 ? 0 : -1).map((version) => nameOf('fifth', version))
      expect(await importStrictly(file)).toEqual({ code: 0, items, gaps: [] })
      sizes.push((await stat(file)).size)
    }
    for (const size of sizes.slice(1)) expect(size / (sizes[0] ?? 0)).toBeCloseTo(0.2, 1)
  })

  test('an export without changes has only the smallest item, and counts the omitted ones', async () => {
    for (const [minor, archiveBytes] of [50_000, 1_000, 90_000].entries())
      await cache('idle', `1.${minor}.0`, { archiveBytes })
    const [first, second] = [await airGap.export('acme/idle'), airGap.testbed.newPath()]
    await importStrictly(first)
    expect(await airGap.run('export', second, 'acme/idle', '--after', first)).toContain('exported 1 item (2 omitted)')
    expect(await importStrictly(second)).toEqual({ code: 0, items: [nameOf('idle', '1.1.0')], gaps: [] })
    const json = await airGap.run('export', airGap.testbed.newPath(), 'acme/idle', '--after', second, '--json')
    expect(JSON.parse(json)).toMatchObject({ items: 1, omitted: 2 })
  })

  test('a lost week is a gap in every later import, and is wanted until it arrives', async () => {
    const next = createChain('acme/lost')
    const files: string[] = []
    for (const version of ['1.0.0', '1.1.0', '1.2.0', '1.3.0'])
      files.push(await cache('lost', version).then(() => next()))
    const [first = '', lost = '', ...later] = files
    await importStrictly(first)
    const wanted = nameOf('lost', '1.1.0')
    const gaps = [{ reason: expect.stringContaining(`omits ${wanted}, but this mirror lacks it`), wanted }]
    for (const file of later) expect(await importStrictly(file)).toMatchObject({ code: 1, gaps })
    expect(await listWanted()).toContain(wanted)
    expect(await runAdminCommand(airGap.sealed, 'import', ...later, lost)).toMatchObject({ code: 0 })
    expect(await listWanted()).not.toContain(wanted)
  })

  test.runIf(process.env.HEAVY)(
    'the longest lists fit into records and a request, and an import names 100 gaps',
    async () => {
      await using sealed = await airGap.testbed.start({ mode: 'sealed' })
      await cache('many', '1.0.0')
      const file = await writeExportWithLongestLists(await airGap.export('acme/many'), airGap.testbed.newPath())
      const { gaps } = await importStrictly(file, sealed)
      expect(gaps).toHaveLength(101)
      expect(gaps.at(-1)?.reason).toMatch(new RegExp(`lacks ${MAX_PREVIOUS_ITEMS / 1_000 - 1},?\\d{3} more items`))
      await airGap.export('acme/many', '--after', file)
    },
  )

  test('an omitted version that the importing mirror bans is no gap', async () => {
    const next = createChain('acme/banned')
    await cache('banned', '1.0.0').then(() => next())
    const policy = { versions: { [`${REGISTRY_HOST}/acme/banned`]: '!= 1.0.0' } }
    await using sealed = await airGap.testbed.start({ mode: 'sealed', policy })
    await cache('banned', '1.1.0')
    expect(await importStrictly(await next(), sealed)).toMatchObject({ code: 0, gaps: [] })
  })

  test('a new platform comes with its release, although the first platform is omitted', async () => {
    const next = createChain('acme/ported')
    await cache('ported', '1.0.0', { platforms: ['linux_amd64', 'windows_amd64'] })
    await importStrictly(await next())
    await airGap.online.archive('acme/ported', '1.0.0', 'windows_amd64')
    const items = [nameOf('ported', '1.0.0', 'windows_amd64')]
    expect(await importStrictly(await next())).toEqual({ code: 0, items, gaps: [] })
  })

  test('export compares a new version with the omitted ones', async () => {
    const next = createChain('--pins=narrow')
    await cache('narrow', '1.0.0', { platforms: ['linux_amd64', 'darwin_arm64'] })
    await cache('narrow', '1.1.0')
    await airGap.online.archive('acme/narrow', '1.0.0', 'darwin_arm64')
    await airGap.pin('narrow', 'acme/narrow@1.0.0', '--platform=all')
    const flags = ['--pins=narrow', '--after', await next()]
    await airGap.pin('narrow', 'acme/narrow@1.0.0', 'acme/narrow@1.1.0', '--platform=all')
    expect(await runAdminCommand(airGap.online, 'export', airGap.testbed.newPath(), ...flags)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('narrow 1.1.0 lacks darwin_arm64'),
    })
  })

  test('a package is exported again if its release gained a signature, or its archive was replaced', async () => {
    const settings = { defaultOrigin: REGISTRY_HOST, verification: { signatures: 'whenListed' } }
    await using online = await airGap.testbed.start(settings)
    await using sealed = await airGap.testbed.start({ ...settings, mode: 'sealed' })
    const files = { 'terraform-provider-late': Buffer.from('the same in each generation') }
    await cache('late', '1.0.0', { key: null, files }, online)
    await cache('replaced', '1.0.0', { archiveBytes: 5_000 }, online)
    await cache('small', '1.0.0', { files: { 'terraform-provider-small': Buffer.from('') } }, online)
    let previous = airGap.testbed.newPath()
    const next = async () => {
      const file = airGap.testbed.newPath()
      await runAdminCommand(online, 'export', file, '--after', previous, '--no-strict')
      previous = file
      return file
    }
    await runAdminCommand(online, 'export', previous)
    await importStrictly(previous, sealed)
    expect((await importStrictly(await next(), sealed)).items).toEqual([nameOf('small')])
    await cache('late', '1.0.0', { files }, online)
    await runAdminCommand(online, 'refresh', 'acme/late', '1.0.0')
    expect((await importStrictly(await next(), sealed)).items).toEqual([nameOf('late')])
    await cache('replaced', '1.0.0', { archiveBytes: 6_000 }, online)
    expect(await runAdminCommand(online, 'refresh', 'acme/replaced', '1.0.0', '--accept')).toMatchObject({ code: 0 })
    await online.archive('acme/replaced', '1.0.0', 'linux_amd64')
    expect((await importStrictly(await next(), sealed)).items).toEqual([nameOf('replaced')])
    expect((await importStrictly(await next(), sealed)).gaps).toEqual([
      { reason: expect.stringContaining(`${nameOf('replaced')}, but this mirror has other files`) },
    ])
  })

  test('for purge --unused-for, an omitted item counts as imported again', async () => {
    const next = createChain('--pins=aging')
    await using sealed = await airGap.testbed.start({ mode: 'sealed' })
    for (const version of ['1.0.0', '1.1.0', '1.2.0']) await cache('aging', version)
    await airGap.pin('aging', 'acme/aging@1.0.0', 'acme/aging@1.1.0', '--platform=linux_amd64')
    await importStrictly(await next(), sealed)
    airGap.testbed.expire(10 * 86_400_000)
    await airGap.pin('aging', 'acme/aging@1.1.0', 'acme/aging@1.2.0', '--platform=linux_amd64')
    expect((await importStrictly(await next(), sealed)).items).toEqual([nameOf('aging', '1.2.0')])
    const { stdout } = await runAdminCommand(sealed, 'purge', '--unpinned', '--unused-for=5d', '--yes', '--json')
    expect(JSON.parse(stdout).removed).toEqual([nameOf('aging')])
  })

  test('the log and doctor warn if a seed lacks a part of the chain, unless it does not serve those items', async () => {
    const { testbed } = airGap
    await using online = await testbed.start()
    const [first, second, seed] = [testbed.newPath(), testbed.newPath(), testbed.newPath()]
    await cache('seeded', '1.0.0', {}, online)
    if (findGitHttpBackend()) await testbed.publish('unserved').then(() => testbed.clone(online, 'unserved'))
    await runAdminCommand(online, 'export', first)
    await cache('seeded', '1.1.0', {}, online)
    await runAdminCommand(online, 'export', second, '--after', first)
    const listGaps = async () => {
      const listen = { host: '127.0.0.1', port: await freePort(), tls: 'off' }
      const settings = { seed, git: {}, clientConfigDir: testbed.newPath(), listen }
      await using sidecar = await testbed.start(settings)
      const findings = await runDiagnostics({
        set: [],
        cwd: sidecar.directory,
        env: {},
        isOffline: true,
        providers: [],
      })
      const texts = [...sidecar.logLines.map(({ msg }) => String(msg)), ...findings.map(({ text }) => text)]
      return texts.filter((text) => text.includes(' omits '))
    }
    await mkdir(seed)
    await symlink(second, join(seed, 'week-10.tar'))
    expect(await listGaps()).toEqual([1, 2].map(() => expect.stringContaining(nameOf('seeded'))))
    await symlink(first, join(seed, 'week-9.tar'))
    expect(await listGaps()).toEqual([])
  })
})

describe.runIf(findGitHttpBackend())('modules and repositories', () => {
  /** Starts a chain in which a tiny provider is the item that is always included. */
  async function createPinnedChain(set: string, ...modules: string[]) {
    await cache(set, '1.0.0', { files: { [`terraform-provider-${set}`]: Buffer.from('') } })
    const pin = () =>
      airGap.pin(set, `acme/${set}@1.0.0`, '--platform=linux_amd64', ...modules.map((each) => `--module=${each}`))
    const next = createChain(`--pins=${set}`)
    return () => pin().then(() => next())
  }

  test('a repository is omitted while its exported refs are unchanged', async () => {
    const [repository, name] = [await airGap.testbed.publish('steady'), getGitItemName('steady')]
    const next = await createPinnedChain('steady', `${name}?ref=v1.0.0`)
    await importStrictly(await next())
    const unchanged = await next()
    expect(await importStrictly(unchanged)).toEqual({ code: 0, items: [nameOf('steady')], gaps: [] })
    await repository.commit({ 'main.tf': '# two' })
    expect(await importStrictly(await next())).toEqual({ code: 0, items: [name], gaps: [] })
    expect(await airGap.checkOut('steady', 'main')).toBe('# two')
    expect(await importStrictly(unchanged), 'the mirror is ahead').toMatchObject({ code: 0 })
  })

  test('a pin set repeats what it uses by a ref that can move, and any other export omits it', async () => {
    await using online = await airGap.testbed.start()
    const run = async (...args: string[]) => {
      const result = await runAdminCommand(online, ...args)
      expect(result).toMatchObject({ code: 0 })
      return result.stdout
    }
    const queries = { default: '', branch: 'release-1.0.0', moving: 'v1', release: 'v1.0.0', commit: 'COMMIT' }
    const sources: string[] = []
    for (const [kind, ref] of Object.entries(queries)) {
      const repository = await airGap.testbed.publish(`by-${kind}`)
      repository.git('branch', 'release-1.0.0')
      repository.git('tag', 'v1')
      const query = ref && `?ref=${ref.replace('COMMIT', repository.git('rev-parse', 'HEAD'))}`
      sources.push(`${getGitItemName(`by-${kind}`)}${query}`)
    }
    for (const [version, ref] of Object.entries({ '1.0.0': 'main', '2.0.0': 'v1.0.0' })) {
      const location = `${getGitItemName('by-default')}.git?ref=${ref}`
      airGap.testbed.origin.publishModule({ module: 'acme/by/aws', version, location })
      sources.push(`${REGISTRY_HOST}/acme/by/aws@${version}`)
    }
    await run('warm', '--pin=refs', ...sources.map((source) => `--module=${source}`))
    await run('pin', 'set', 'named', getGitItemName('by-release'), getGitItemName('by-commit'))
    const first = airGap.testbed.newPath()
    await run('export', first)
    const listRepeated = async (...flags: string[]) => {
      const file = airGap.testbed.newPath()
      await run('export', file, '--after', first, ...flags)
      return (await importStrictly(file)).items.sort()
    }
    const moving = ['by-branch', 'by-default', 'by-moving'].map(getGitItemName)
    expect(await listRepeated('--pins=refs')).toEqual([...moving, `${REGISTRY_HOST}/acme/by/aws 1.0.0`].sort())
    expect(await listRepeated('--pins=named')).toEqual(['by-commit', 'by-release'].map(getGitItemName))
    expect(await listRepeated(), 'only the smallest item').toHaveLength(1)
  })

  test('a lost repository, commit or tag is a gap that the wanted list closes', async () => {
    const [repository, name] = [await airGap.testbed.publish('behind'), getGitItemName('behind')]
    const next = await createPinnedChain('behind', `${name}?ref=v1.0.0`)
    const changes = [
      async () => `module ${name}`,
      async () => `module ${name} ${await repository.commit({ 'main.tf': '# two' })}`,
      async () => {
        repository.git('tag', 'v1.1.0')
        return `module ${name} v1.1.0`
      },
    ]
    for (const change of changes) {
      const wanted = await change()
      await next()
      const file = await next()
      expect(await importStrictly(file)).toMatchObject({ code: 1, gaps: [{ wanted }] })
      const list = join(await airGap.write({ list: await listWanted() }), 'list')
      await airGap.pin('wanted', '--from-file', list)
      await airGap.transfer('wanted')
      // It would hold the default branch back.
      await airGap.run('pin', 'delete', 'wanted')
      expect(await importStrictly(file)).toMatchObject({ code: 0 })
    }
  })

  test('a module that follows a branch is exported when it moves, and an older state is a gap', async () => {
    const repository = await airGap.testbed.publish('branch', {
      'main.tf': `# ${crypto.getRandomValues(new Uint32Array(200))}`,
    })
    const [source, location] = [`${REGISTRY_HOST}/acme/branch/aws`, `${getGitItemName('branch')}.git?ref=main`]
    airGap.testbed.origin.publishModule({ module: 'acme/branch/aws', version: '1.0.0', location })
    await cache('branch', '1.0.0', { files: { 'terraform-provider-branch': Buffer.from('') } })
    await airGap.run('warm', `--module=${source}`)
    const next = createChain(`${REGISTRY_HOST}/acme/branch`)
    await importStrictly(await next())
    const unchanged = await next()
    expect(await importStrictly(unchanged)).toEqual({ code: 0, items: [nameOf('branch')], gaps: [] })
    const text = await readFile(unchanged, 'latin1')
    const repacked = text.replace(/"digest": "\w+(?=",\s+"tarDigest")/, `"digest": "${'0'.repeat(64)}`)
    expect(repacked).not.toBe(text)
    await writeFile(unchanged, repacked, 'latin1')
    expect(await importStrictly(unchanged), 'the same files in another archive').toMatchObject({ code: 0 })
    await writeFile(unchanged, text, 'latin1')
    await repository.commit({ 'other.tf': '# two' })
    airGap.testbed.expire()
    await airGap.run('refresh', source, '1.0.0')
    const [moved, later] = [await next(), await next()]
    expect((await importStrictly(later)).gaps).toEqual([{ reason: expect.stringContaining('has other files') }])
    expect(await importStrictly(moved)).toEqual({ code: 0, items: [`${source} 1.0.0`], gaps: [] })
    for (const file of [later, unchanged]) expect(await importStrictly(file)).toMatchObject({ code: 0 })
  })
})

describe('the command', () => {
  const exportAfter = async (bytes: Parameters<typeof writeFile>[1], ...flags: string[]) => {
    const [previous, file] = [airGap.testbed.newPath(), airGap.testbed.newPath()]
    await writeFile(previous, bytes)
    const result = await runAdminCommand(airGap.online, 'export', file, 'acme/input', '--after', previous, ...flags)
    return { ...result, isWritten: await stat(file).then(Boolean, () => false) }
  }
  async function createPrevious(): Promise<string> {
    for (const version of ['1.0.0', '1.1.0']) await cache('input', version)
    return await airGap.export('acme/input')
  }

  test('the previous export may be compressed, and --since narrows the selection first', async () => {
    const tar = await readFile(await createPrevious())
    for (const bytes of [gzipSync(tar), zstdCompressSync(tar)])
      expect((await exportAfter(bytes, '--since=2020-01-01')).stdout).toContain('1 item (1 omitted)')
    expect((await exportAfter(tar, '--since=2200-01-01')).stderr).toContain('nothing that is cached')
  })

  test('a previous file that is not a complete export writes nothing', async () => {
    const tar = await readFile(await createPrevious())
    const tarOf = (name: string) => packTar([{ name, size: 1, mode: 0o644, content: [Buffer.from('{')] }])
    const truncated = [tar.subarray(0, 700), tar.subarray(0, -2_048), gzipSync(tar).subarray(0, -20)]
    const stderr = expect.stringMatching(/^cannot read the previous export .*leave out --after$/)
    for (const bytes of [...truncated, '', 'text'.repeat(500), tarOf('main.tf'), tarOf('records/a.json')])
      expect(await exportAfter(bytes)).toMatchObject({ code: 1, stderr, isWritten: false })
    expect(await runAdminCommand(airGap.online, 'export', 'new.tar', '--after=none.tar')).toMatchObject({
      code: 1,
      stderr,
    })
  })

  test('--after cannot replace the previous export, or write a directory', async () => {
    const [previous, link] = [await createPrevious(), airGap.testbed.newPath()]
    await symlink(previous, link)
    expect(await runAdminCommand(airGap.online, 'export', previous, '--after', link)).toMatchObject({ code: 2 })
    expect(await exportAfter(await readFile(previous), '--layout=mirror')).toMatchObject({ code: 2, isWritten: false })
  })

  test('a name that promises compression gets a warning', async () => {
    await createPrevious()
    expect(await airGap.run('export', 'x.tar.zst', 'acme/input')).toContain('x.tar.zst will be a plain tar')
    expect(await airGap.run('export', 'x.tar', 'acme/input')).not.toContain('plain tar')
  })
})
