import { afterEach, describe, expect, test } from 'vitest'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed, formatProviderRequirement } from './air-gap.ts'

const airGap = new AirGapTestbed()
const call = (name: string, ref = 'main') =>
  formatModuleCalls({ [`${name}-${ref}`]: { source: `${getGitItemName(name)}.git?ref=${ref}` } })
const show = async (set: string) => JSON.parse(await airGap.run('pin', 'show', set, '--json'))

const FAULTS = {
  nothing: '',
  'an upstream error': formatProviderRequirement('denied'),
  'a missing provider': formatProviderRequirement('absent'),
  'a source that is not mirrored': formatModuleCalls({ m: { source: 's3::https://s3.example.test/m.zip' } }),
  'a syntax error': 'locals {',
}
const OLD = `${REGISTRY_HOST}/acme/old 1.0.0`
let sets = 0

afterEach(() => airGap.testbed.origin.reset())

/** Creates a set with `OLD` and the branch `main` of a repository of the same name, and then moves that branch. */
async function pinLastWeek() {
  const name = `set${++sets}`
  const repository = await airGap.testbed.publish(name)
  const { id } = JSON.parse(await airGap.run('warm', await airGap.write({ 'main.tf': call(name) }), '--json', '-q'))
  await airGap.run('pin', 'set', name, OLD, '--job', id)
  return { name, repository, commit: await repository.commit({ 'main.tf': '# two' }) }
}

describe.skipIf(findGitHttpBackend() === undefined)('a warm that does not cover everything', () => {
  test.each([
    ['an upstream error', 'nothing', ['--no-strict'], { code: 0, moves: true }],
    ['a missing provider', 'nothing', ['--no-strict'], { code: 0, moves: true }],
    ['a syntax error', 'nothing', ['--no-strict'], { code: 0, moves: true }],
    ['a missing provider', 'nothing', [], { code: 1, moves: true }],
    ['an upstream error', 'a source that is not mirrored', ['--no-strict'], { code: 1, moves: true }],
    ['a source that is not mirrored', 'an upstream error', ['--no-strict'], { code: 1, moves: false }],
    ['a source that is not mirrored', 'a missing provider', ['--no-strict'], { code: 1, moves: false }],
  ] as const)('only adds with %s in an example, %s in the root and %j: %j', async (example, root, flags, expected) => {
    const { name, commit } = await pinLastWeek()
    airGap.testbed.origin.fault({ provider: 'acme/denied' }, { status: 401 })
    const files = { 'main.tf': call(name), 'more.tf': FAULTS[root], 'examples/old/main.tf': FAULTS[example] }

    const directory = await airGap.write(files)
    const { code, stderr } = await runAdminCommand(airGap.online, 'warm', directory, '--pin', name, ...flags)

    const { items, refs, incomplete } = await show(name)
    expect({ code, moves: refs[0].commit === commit }).toEqual(expected)
    expect(items).toContain(OLD)
    expect(incomplete).toContain('did not cover everything')
    expect(stderr).toContain('Items were only added')
  })

  test.each(['download', 'sums', 'signature', 'archive'] as const)('only adds after a 403 for %s', async (kind) => {
    await airGap.run('pin', 'set', kind, OLD)
    for (const name of [kind, `${kind}ok`])
      await airGap.testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0' })
    airGap.testbed.origin.fault({ provider: `acme/${kind}`, kind }, { status: 403 })
    const files = { 'main.tf': formatProviderRequirement(`${kind}ok`), 'prod/main.tf': formatProviderRequirement(kind) }
    await airGap.run('warm', await airGap.write(files), '--pin', kind, '--no-strict')
    expect((await show(kind)).items).toContain(OLD)
  })

  test('only adds if an origin failed, even though the cache had the item', async () => {
    const { name } = await pinLastWeek()
    await airGap.testbed.origin.publish({ provider: 'acme/cached', version: '1.0.0' })
    const directory = await airGap.write({ 'main.tf': formatProviderRequirement('cached') })
    await airGap.run('warm', directory)
    airGap.testbed.origin.fault({ provider: 'acme/cached' }, { status: 500 })
    expect(await airGap.run('warm', directory, '--pin', name, '--no-strict')).toContain('Items were only added')
    expect((await show(name)).items).toContain(OLD)
  })

  test('names a branch that the set loses, until the set changes again', async () => {
    const { name, repository } = await pinLastWeek()
    repository.git('branch', 'fix')
    const write = (example: string) => airGap.write({ 'main.tf': call(name), 'examples/old/main.tf': example })
    await airGap.pin(name, await write(call(name, 'fix')))
    await airGap.pin(name, await write(''))
    await airGap.online.restart()
    expect((await show(name)).dropped).toEqual([`${getGitItemName(name)} refs/heads/fix`])
    await runAdminCommand(airGap.online, 'warm', 'acme/absent', '--pin', name)
    expect((await show(name)).dropped).toBeUndefined()
  })

  test('only adds if its job is pinned by ID, as older commands do', async () => {
    const { name, commit } = await pinLastWeek()
    const directory = await airGap.write({ 'main.tf': call(name), 'examples/old/main.tf': FAULTS['a syntax error'] })
    await airGap.run(
      'pin',
      'set',
      name,
      '--job',
      JSON.parse(await airGap.run('warm', directory, '--no-strict', '--json', '-q')).id,
    )
    expect(await show(name)).toMatchObject({ items: expect.arrayContaining([OLD]), refs: [{ commit }] })
  })
})
