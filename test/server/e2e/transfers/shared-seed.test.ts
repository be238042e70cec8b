import { readFile } from 'node:fs/promises'
import { describe, expect, test } from 'vitest'
import type { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { AirGapTestbed, formatProviderRequirement } from './air-gap.ts'
import { prepareSeededMirror } from './seeded-mirror.ts'

const ready = findGitHttpBackend() !== undefined
const airGap = new AirGapTestbed()
const source = (name: string, ref?: string) => `--module=${getGitItemName(name)}${ref ? `?ref=${ref}` : ''}`
const exportBytes = async (...args: string[]) => await readFile(await airGap.export(...args))
const exportStrictly = (...args: string[]) => airGap.run('export', airGap.testbed.newPath(), ...args)

async function publishBranchModule(name: string) {
  const repository = await airGap.testbed.publish(name)
  const location = `${getGitItemName(name)}.git`
  airGap.testbed.origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location })
  return repository
}

describe.skipIf(!ready)('the export of one team', () => {
  test('names each other set that uses a branch in the file, even at the same commit, and passes', async () => {
    const repository = await airGap.testbed.publish('shared')
    repository.git('tag', 'v1')
    const refs = { branch: 'main', head: undefined, moving: 'v1', release: 'v1.0.0', own: 'v1.0.0' }
    for (const [set, ref] of Object.entries(refs)) await airGap.pin(set, source('shared', ref))
    await airGap.pin('commit', source('shared', repository.git('rev-parse', 'HEAD')))
    await airGap.run('pin', 'set', 'named', getGitItemName('shared'))

    const file = airGap.testbed.newPath()
    const { stdout } = await runAdminCommand(airGap.online, 'export', file, '--pins', 'own', '--json')
    expect(JSON.parse(stdout).warnings).toEqual([
      expect.stringContaining('for the pin sets branch, head, moving, named, whose'),
      `${getGitItemName('shared')} main is used by the pin sets branch, head`,
      `${getGitItemName('shared')} v1 is used by the pin set moving`,
      `${getGitItemName('shared')} is used by the pin set named`,
    ])
    expect(await exportStrictly(getGitItemName('shared'))).toContain('sets branch, head, moving, named,')
    expect(await exportStrictly('--pins', 'branch', '--after', file)).toContain('sets head, moving, named,')
    expect(await exportStrictly()).not.toContain('pin set')

    await airGap.testbed.origin.publish({ provider: 'acme/added', version: '1.0.0' })
    await airGap.pin('own', source('shared', 'v1.0.0'), 'acme/added')
    expect(await exportStrictly('--pins', 'own', '--after', file)).toMatch(/^exported 1 item \(1 omitted\)/)
  })

  test('names a set that shares a registry module only if that module follows a branch', async () => {
    await publishBranchModule('floating')
    publishModuleFiles(airGap.testbed.origin, 'acme/fixed/aws', '1.0.0', { 'main.tf': '' })
    await airGap.pin('both', '--module=acme/floating/aws', '--module=acme/fixed/aws')
    for (const name of ['floating', 'fixed']) await airGap.pin(name, `--module=acme/${name}/aws`)
    expect(await exportStrictly('--pins', 'both')).toContain('for the pin set floating, whose')
  })
})

/** Two exports of which the newer one lacks something, and the arguments of the `warm` that fetches it. */
interface Conflict {
  readonly older: Buffer
  readonly newer: Buffer
  readonly missing: readonly string[]
  readonly gap: RegExp
}

async function publishMissingProvider(name: string) {
  await airGap.testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0' })
  return { 'main.tf': formatProviderRequirement(name) }
}

/** Exports a repository before and after `move`, which must commit the files that it gets. */
async function moveRef(
  name: string,
  ref: string,
  move: (repository: TestGitRepository, files: Record<string, string>) => Promise<unknown>,
): Promise<Conflict> {
  const repository = await airGap.testbed.publish(name)
  repository.git('checkout', '--quiet', '-b', 'staging')
  await repository.commit({ 'main.tf': '# staging' })
  await airGap.run('warm', getGitItemName(name))
  const older = await exportBytes(getGitItemName(name))
  await move(repository, await publishMissingProvider(name))
  await airGap.run('refresh', getGitItemName(name))
  const gap = new RegExp(`gap: \\S+/${name} ${ref} at .* needs \\S+/acme/${name} `)
  return { older, newer: await exportBytes(getGitItemName(name)), missing: [`acme/${name}`], gap }
}

const CONFLICTS: Record<string, () => Promise<Conflict>> = {
  'a branch that moves': () => moveRef('moved', 'staging', (repository, files) => repository.commit(files)),
  'a branch that is rewritten': () =>
    moveRef('rewritten', 'staging', (repository, files) => {
      repository.git('reset', '--quiet', '--hard', 'main')
      return repository.commit(files)
    }),
  'another default branch': () =>
    moveRef('renamed', 'HEAD', (repository, files) => {
      repository.git('checkout', '--quiet', '-b', 'trunk')
      return repository.commit(files)
    }),
  async 'a registry module that follows a branch'() {
    const repository = await publishBranchModule('follower')
    await airGap.run('warm', '--module=acme/follower/aws')
    const older = await exportBytes('acme/follower/aws')
    await repository.commit(await publishMissingProvider('anchor'))
    airGap.testbed.expire()
    await airGap.run('refresh', 'acme/follower/aws', '1.0.0')
    const gap = /gap: \S+\/follower\/aws 1\.0\.0 at .* needs \S+\/acme\/anchor /
    return { older, newer: await exportBytes('acme/follower/aws'), missing: ['acme/anchor'], gap }
  },
  async 'a newer module version'() {
    publishModuleFiles(airGap.testbed.origin, 'acme/grown/aws', '1.0.0', { 'main.tf': '' })
    publishModuleFiles(airGap.testbed.origin, 'acme/grown/aws', '1.1.0', await publishMissingProvider('extra'))
    const [older, newer] = await Array.fromAsync(['1.0.0', '1.1.0'], async (version) => {
      await airGap.run('warm', `--module=acme/grown/aws@${version}`)
      return await exportBytes('acme/grown/aws', version)
    })
    const gap = /gap: \S+\/grown\/aws 1\.1\.0 .* needs \S+\/acme\/extra /
    return { older: older as Buffer, newer: newer as Buffer, missing: ['acme/extra'], gap }
  },
  async 'a newer provider version'() {
    const platforms = ['linux_amd64', 'darwin_arm64']
    for (const version of ['1.0.0', '1.1.0'])
      await airGap.testbed.origin.publish({ provider: 'acme/narrow', version, platforms })
    await airGap.online.archive('acme/narrow', '1.0.0', 'darwin_arm64')
    await airGap.online.archive('acme/narrow', '1.1.0', 'linux_amd64')
    const [older, newer] = [await exportBytes('acme/narrow', '1.0.0'), await exportBytes('acme/narrow', '1.1.0')]
    const gap = /gap: \S+\/narrow 1\.1\.0 lacks darwin_arm64/
    return { older, newer, missing: ['acme/narrow', '--platform', 'darwin_arm64'], gap }
  },
}

describe.skipIf(!ready)('a seed with the files of two teams', () => {
  test.each(Object.entries(CONFLICTS))(
    'has the gap of %s in either order, until a file closes it',
    async (name, create) => {
      const { older, newer, missing, gap } = await create()
      await airGap.pin('missing', ...missing)
      const closing = await exportBytes('--pins', 'missing')
      for (const files of [
        { 'a.tar': older, 'b.tar': newer },
        { 'a.tar': newer, 'b.tar': older },
      ]) {
        const sidecar = await prepareSeededMirror(airGap.testbed, files, { seedInPlace: !name.includes('module') })
        await using mirror = await sidecar.start()
        expect(mirror.logLines.filter(({ msg }) => gap.test(String(msg)))).toHaveLength(1)
        expect(mirror.logText).not.toContain('No action is needed')
        expect(await sidecar.doctor()).toMatch(new RegExp(`^ok: .*\nwarning: ${gap.source}.*$`))
        await sidecar.write({ 'c.tar': closing })
        await sidecar.reload(mirror)
        expect(await sidecar.doctor()).toMatch(/^ok: .*$/)
      }
    },
  )

  test('keeps the gap of a late file for doctor across restarts, until the repository is purged', async () => {
    const { older, newer, gap } = await moveRef('late', 'staging', (repository, files) => repository.commit(files))
    const sidecar = await prepareSeededMirror(airGap.testbed, { 'b.tar': newer })
    {
      await using mirror = await sidecar.start()
      await sidecar.write({ 'a.tar': older })
      await sidecar.reload(mirror)
      expect((await runAdminCommand(mirror, 'wanted')).stdout).toContain('acme/late')
    }
    expect(await sidecar.doctor()).toMatch(gap)
    await using mirror = await sidecar.start()
    expect(await sidecar.doctor()).toMatch(gap)
    await runAdminCommand(mirror, 'purge', getGitItemName('late'), '--yes')
    await expect.poll(sidecar.doctor).toMatch(/^ok: .*$/)
  })

  test('has no gap once a manual import brings the missing item', async () => {
    const conflict = await moveRef('manual', 'staging', (repository, files) => repository.commit(files))
    await airGap.pin('missing', ...conflict.missing)
    const sidecar = await prepareSeededMirror(airGap.testbed, { 'a.tar': conflict.older, 'b.tar': conflict.newer })
    await using mirror = await sidecar.start()
    expect(await sidecar.doctor()).toMatch(conflict.gap)
    await runAdminCommand(mirror, 'import', await airGap.export('--pins', 'missing'))
    await expect.poll(sidecar.doctor).toMatch(/^ok: .*$/)
  })

  test('is not approved before the first start, and has no gap if a later name has the missing item', async () => {
    const { older, newer, missing } = await moveRef('whole', 'staging', (repository, files) => repository.commit(files))
    await airGap.pin('missing', ...missing)
    const files = { 'a.tar': older, 'b.tar': newer, 'c.tar': await exportBytes('--pins', 'missing') }
    const sidecar = await prepareSeededMirror(airGap.testbed, files)
    expect(await sidecar.doctor()).toContain('skipped: only the import finds gaps')
    await using mirror = await sidecar.start()
    expect(mirror.logText).not.toContain('gap: ')
    expect(await sidecar.doctor()).toMatch(/^ok: .*$/)
  })
})
