import { existsSync } from 'node:fs'
import { beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { corruptGitPack, getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed, formatProviderRequirement } from './air-gap.ts'

const airGap = new AirGapTestbed()
const packageOf = (name: string, version = '1.0.0') => `${REGISTRY_HOST}/acme/${name} ${version} linux_amd64`
const onBranch = (name: string, ref = 'main') => `--module=${getGitItemName(name)}?ref=${ref}`

async function failToExport(...args: string[]): Promise<string> {
  const file = airGap.testbed.newPath()
  const { code, stderr } = await runAdminCommand(airGap.online, 'export', file, ...args)
  expect(code, stderr).not.toBe(0)
  expect(existsSync(file)).toBe(false)
  return stderr
}

describe('sets that share a provider', () => {
  beforeAll(async () => {
    for (const name of ['shared', 'a', 'b', 'c'])
      await airGap.testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0' })
    await airGap.pin('team-a', 'acme/shared', 'acme/a')
    await airGap.pin('team-b', 'acme/shared', 'acme/b')
    await airGap.pin('tools', 'acme/c')
  })

  test.each([[['team-a', 'team-b']], [['team-*']], [['*-b', 'team-*', 'team-a']]])(
    '%j select each item once, in the command and in the API',
    async (patterns) => {
      const { names, output } = await airGap.inspectExport(...patterns.map((pattern) => `--pins=${pattern}`))
      expect(names).toEqual(['a', 'b', 'shared'].map((name) => packageOf(name)))
      expect(output).toMatch(/^exported 3 items/)
      const response = await requestAdmin(airGap.online, `/export?pins=${patterns.join('&pins=')}&layout=mirror`)
      expect(response.headers['terramirror-items']).toBe('3')
    },
  )

  test('one chain of files serves all sets, and can gain a set', async () => {
    const first = await airGap.export('--pins=team-*')
    expect((await airGap.inspectExport('--pins=team-*', '--pins=tools', '--after', first)).output).toMatch(
      /^exported 1 item \(3 omitted\)/,
    )
    expect(await airGap.run('audit', '--json')).toContain('"pins":["team-*","tools"]')
  })

  test.each([
    ['team-c', 'there is no pin set "team-c"'],
    ['squad-*', 'no pin set matches "squad-*"'],
    ['', 'there is no pin set ""'],
    ['*s*q*u*a*d*', 'no pin set matches "*s*q*u*a*d*"'],
  ])('--pins %j fails the export, even if it is not strict and another name matches', async (pattern, message) => {
    expect(await failToExport('--pins=team-a', '--pins', pattern, '--no-strict')).toContain(message)
  })

  test('each gap names the sets that it belongs to', async () => {
    for (const set of ['late-1', 'late-2']) await airGap.run('pin', 'set', set, 'acme/absent 1.0.0')
    await runAdminCommand(airGap.online, 'warm', 'acme/a', 'acme/absent', '--pin=late-3')
    const stderr = await failToExport('--pins=team-*', '--pins=late-*')
    expect(stderr).toContain('absent 1.0.0 is left out: it is in the pin sets late-1, late-2, but not cached')
    expect(stderr).toMatch(/the pin set late-3 is incomplete, .* warm again with --pin late-3\n/)
    expect(stderr).toContain('has 2 problems')
  })

  test('--since names only the changed sets whose earlier items it leaves out', async () => {
    airGap.testbed.expire(3_600_000)
    await airGap.testbed.origin.publish({ provider: 'acme/recent', version: '1.0.0' })
    await airGap.pin('recent', 'acme/shared', 'acme/recent')
    const { updatedAt } = JSON.parse(await airGap.run('pin', 'show', 'recent', '--json'))
    const since = new Date(Date.parse(updatedAt) - 1_800_000).toISOString()
    expect(await failToExport('--pins=team-*', '--pins=recent', '--since', since)).toContain(
      'leaves out 1 pinned item cached earlier, although the pin set recent changed',
    )
  })
})

test("one file predicts the same gap between two sets' versions as a file for each set", async () => {
  const platforms = ['linux_amd64', 'darwin_arm64']
  for (const version of ['1.0.0', '1.1.0'])
    await airGap.testbed.origin.publish({ provider: 'acme/uneven', version, platforms })
  await airGap.pin('uneven-old', 'acme/uneven@1.0.0', `--platform=${platforms}`)
  await airGap.pin('uneven-new', 'acme/uneven@1.1.0')
  for (const pins of ['uneven-new', 'uneven-*'])
    expect(await failToExport('--pins', pins)).toMatch(/1\.1\.0 lacks darwin_arm64.* \(for the pin set uneven-new\)/)
})

describe.runIf(findGitHttpBackend())('sets that use the same branch', () => {
  test('the latest warm among the selected sets decides, and one notice names the others', async () => {
    const repository = await airGap.testbed.publish('busy')
    for (const set of ['busy-3', 'busy-1', 'busy-2', 'unselected']) {
      await repository.commit({ 'main.tf': `# ${set}` })
      await airGap.pin(set, onBranch('busy'))
    }
    const { file, output } = await airGap.inspectExport('--pins=busy-*')
    expect(output).toMatch(/main moves to \w+, but the pin sets busy-1, busy-3 were warmed earlier/)
    expect(output).toContain('export and transfer the pin set unselected too')
    await runAdminCommand(airGap.sealed, 'import', file)
    expect(await airGap.checkOut('busy', 'main')).toBe('# busy-2')
  })

  test('an item that the exported commit lacks is one gap, which names all earlier sets', async () => {
    const files = (text: string) => ({ 'used/main.tf': '', 'other/main.tf': text })
    const repository = await airGap.testbed.publish('growing', files(''))
    const source = `--module=${getGitItemName('growing')}//used?ref=main`
    for (const [index, text] of ['# one', '# two', formatProviderRequirement('extra')].entries()) {
      await repository.commit(files(text))
      await airGap.pin(`growing-${index}`, source)
    }
    const stderr = await failToExport('--pins=growing-*')
    expect(stderr).toMatch(/gap: .*acme\/extra.* \(for the pin sets growing-0, growing-1\) \(wanted: /)
    expect(stderr.match(/for linux_amd64/g)).toHaveLength(1)
  })

  test('a lost commit fails the export only if no later warm has replaced it', async () => {
    const repository = await airGap.testbed.publish('rewritten')
    repository.git('checkout', '--quiet', '-b', 'fix')
    await repository.commit({ 'main.tf': '# lost' })
    await airGap.pin('rewritten-old', onBranch('rewritten', 'fix'))
    repository.git('reset', '--quiet', '--hard', 'main')
    repository.git('-c', 'gc.reflogExpire=now', 'gc', '--quiet', '--prune=now')
    await airGap.pin('rewritten-new', onBranch('rewritten', 'fix'))
    await corruptGitPack(airGap.online, 'rewritten')
    await runAdminCommand(airGap.online, 'verify', getGitItemName('rewritten'))
    expect(await failToExport('--pins=rewritten-old')).toContain('which the pin set rewritten-old records')
    await airGap.export('--pins=rewritten-*', '--no-strict')
  })

  test('a repository is never omitted if any set may use it by a ref that can move', async () => {
    await airGap.testbed.publish('mixed')
    await airGap.pin('mixed-tag', onBranch('mixed', 'v1.0.0'), 'acme/a')
    await airGap.run('pin', 'set', 'mixed-name', getGitItemName('mixed'))
    await airGap.pin('mixed-other', 'acme/b')
    const { file } = await airGap.inspectExport('--pins=mixed-*')
    const next = await airGap.export('--pins=mixed-*', '--after', file)
    await runAdminCommand(airGap.sealed, 'import', next)
    expect(await airGap.checkOut('mixed', 'main')).toBe('# one')
  })
})
