import { createReadStream, existsSync } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { describe, expect, test } from 'vitest'
import { readPreviousExport, warnOfChangedReleases } from '../../../../src/operator/transfer/previous-export.ts'
import { getGitItemName, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { AirGapTestbed } from './air-gap.ts'

const airGap = new AirGapTestbed()

/** The same export without the keys that release 1.1 does not write. */
async function writeAsOlderRelease(file: string): Promise<string> {
  const text = (await readFile(file, 'latin1')).replace(/"(?:releaseCommits|followsBranch)"/g, (key) =>
    key.toUpperCase(),
  )
  const older = airGap.testbed.newPath()
  await writeFile(older, text, 'latin1')
  return older
}

describe.runIf(findGitHttpBackend())('export --after', () => {
  test('names exactly the items that an import rejects, and writes a file only with --no-strict', async () => {
    const { testbed, sealed } = airGap
    const { origin } = testbed
    const [moved, kept] = [await testbed.publish('moved'), await testbed.publish('kept')]
    // More than the first part of a bundle that is read.
    const tags = Array.from({ length: 300 }, (_, patch) => `v0.0.${patch}`)
    const head = moved.git('rev-parse', 'HEAD')
    await writeFile(`${moved.path}/.git/packed-refs`, tags.map((tag) => `${head} refs/tags/${tag}\n`).join(''))
    for (const tag of ['v1', 'v2.0.0', 'v3.0.0']) kept.git('tag', tag)
    const modules = { fixed: 'moved.git?ref=v1.0.0', same: 'kept.git?ref=v1.0.0', branch: 'kept.git?ref=main' }
    for (const [name, location] of Object.entries(modules))
      origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location: getGitItemName(location) })
    const publish = (type: string, text: string, platforms = ['linux_amd64', 'darwin_arm64']) => {
      const files = { [`terraform-provider-${type}`]: Buffer.from(text) }
      return origin.publish({ provider: `acme/${type}`, version: '1.0.0', platforms, files })
    }
    for (const type of ['rebuilt', 'switched']) await publish(type, 'one')
    await publish('ported', 'one', ['linux_amd64'])
    const provider = (type: string) => `${REGISTRY_HOST}/acme/${type}@1.0.0`
    const items = [
      ...['rebuilt', 'ported'].map(provider),
      ...Object.keys(modules).map((name) => `${REGISTRY_HOST}/acme/${name}/aws@1.0.0`),
      ...['moved', 'kept'].map(getGitItemName),
    ]
    await airGap.run('warm', ...items, provider('switched'), '--platform=linux_amd64')
    const full = await airGap.export()
    const omitting = await airGap.export('--after', full)
    await runAdminCommand(sealed, 'import', full)

    await moved.commit({ 'main.tf': '# moved' })
    moved.git('tag', '--force', '--annotate', '--message=again', 'v1.0.0')
    await kept.commit({ 'main.tf': '# two' })
    kept.git('tag', '--force', 'v1')
    kept.git('tag', '--delete', 'v2.0.0')
    kept.git('tag', '--force', '--annotate', '--message=same commit', 'v3.0.0', 'HEAD^')
    for (const type of ['rebuilt', 'switched']) await publish(type, 'two')
    await publish('ported', 'one')
    await using fresh = await testbed.start()
    await runAdminCommand(fresh, 'warm', ...items, '--platform=linux_amd64')
    await runAdminCommand(fresh, 'warm', provider('switched'), provider('ported'), '--platform=darwin_arm64')

    const changed = [
      getGitItemName('moved'),
      ...['fixed/aws', 'rebuilt', 'switched'].map((name) => `${REGISTRY_HOST}/acme/${name}`),
    ].sort()
    const toAddresses = (names: string[]) => names.map((name) => name.split(' ')[0]).sort()
    const file = testbed.newPath()
    for (const previous of [full, omitting, await writeAsOlderRelease(full), await writeAsOlderRelease(omitting)]) {
      const { code, stdout } = await runAdminCommand(
        fresh,
        'export',
        file,
        '--after',
        previous,
        '--no-strict',
        '--json',
      )
      const warnings: string[] = JSON.parse(stdout).warnings
      expect({ code, advice: warnings.pop() }).toEqual({ code: 0, advice: expect.stringContaining('new chain') })
      expect(toAddresses(warnings)).toEqual(changed)
      expect(warnings).toContainEqual(expect.stringContaining(`${getGitItemName('moved')} v1.0.0 changed since`))
    }
    const imported: { item: string; code?: string }[] = JSON.parse(
      (await runAdminCommand(sealed, 'import', file, '--json')).stdout,
    ).items
    expect(toAddresses(imported.filter(({ code }) => code !== undefined).map(({ item }) => item))).toEqual(changed)

    const unwritten = testbed.newPath()
    const { code, stderr } = await runAdminCommand(fresh, 'export', unwritten, '--after', full)
    expect({ code, isWritten: existsSync(unwritten) }).toEqual({ code: 1, isWritten: false })
    expect(stderr.match(/ changed since /g)).toHaveLength(changed.length)
    expect(stderr).toMatch(/a release has changed.*purge .* with --forget.*without --after.*start a new chain/)
  })

  test('warns of an annotated tag that it cannot compare, without failing', async () => {
    const { testbed } = airGap
    const repository = await testbed.publish('unlisted')
    const other = await testbed.publish('other')
    const items = ['unlisted', 'other'].map(getGitItemName)
    const exportChange = async (changed: typeof repository, ...options: string[]) => {
      changed.git('commit', '--quiet', '--allow-empty', '--message=more')
      await airGap.run('warm', ...items)
      return await airGap.export(...options)
    }
    const omitting = await exportChange(other, '--after', await exportChange(other))
    const file = await writeAsOlderRelease(await exportChange(repository, '--after', omitting))
    const warnings: string[] = []
    const options = { strict: true, warnings, invalid: () => new Error('invalid') }
    await Array.fromAsync(
      warnOfChangedReleases(createReadStream(file), await readPreviousExport(omitting, file), options),
    )
    expect(warnings).toEqual([expect.stringContaining('unlisted v1.0.0 cannot be compared')])
  })
})
