import { expect, test } from 'vitest'
import { GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'

const LEAF = `${getGitItemName('leaf')}.git`
const OUTER = `${getGitItemName('outer')}.git?ref=v1.0.0`

test.runIf(findGitHttpBackend())('warm notes git sources without a ref, and still counts them as covered', async () => {
  await using testbed = await GitTestbed.open()
  await testbed.publish('leaf')
  await testbed.publish('outer', { 'main.tf': formatModuleCalls({ leaf: { source: LEAF } }) })
  await using mirror = await testbed.start()
  await using directory = await TempSourceDirectory.create({
    'a/main.tf': formatModuleCalls({ leaf: { source: `${LEAF}?depth=1` } }),
    'b/terragrunt.hcl': `terraform {\n  source = "${LEAF}"\n}\n`,
    'c/main.tf': formatModuleCalls({ first: { source: OUTER }, second: { source: OUTER } }),
    'd/main.tf': formatModuleCalls({ leaf: { source: `${LEAF}?sshkey=s3cret` } }),
  })
  const warm = (...args: string[]) => runAdminCommand(mirror, 'warm', '--strict', ...args)

  const { code, stdout, stderr } = await warm(directory.path, '--pin', 'prod')
  expect(code, stdout).toBe(0)
  expect(stdout).toMatch(/not covered: nothing\nnote: .*gitconfig-all:\n(?: .*:\d+: git::.*\n){3} {2}and 1 more: /)
  expect(stderr).not.toContain('incomplete')

  const { coverage } = JSON.parse((await warm(directory.path, '--json')).stdout)
  expect(stdout + JSON.stringify(coverage)).not.toContain('s3cret')
  expect(coverage.withoutRefCount).toBe(4)
  expect(coverage.withoutRef.map(({ file }: { file: string }) => file)).toEqual([
    'a/main.tf',
    'b/terragrunt.hcl',
    'd/main.tf',
    expect.stringContaining('acme/outer'),
  ])
  // A repository on the command line is not a source that init reads.
  expect((await warm(getGitItemName('leaf'))).stdout).not.toContain('note:')
})

test.runIf(findGitHttpBackend())('a shallow source without a ref is not covered if master differs', async () => {
  await using testbed = await GitTestbed.open()
  const repository = await testbed.publish('leaf')
  repository.git('branch', 'master')
  await using mirror = await testbed.start()
  const warm = async (query: string) => {
    await using directory = await TempSourceDirectory.create({
      'main.tf': formatModuleCalls({ leaf: { source: `${LEAF}${query}` } }),
    })
    return await runAdminCommand(mirror, 'warm', directory.path)
  }
  expect(await warm('?depth=1')).toMatchObject({ code: 0 })

  await repository.commit({ 'main.tf': '# newer than master' })
  await runAdminCommand(mirror, 'refresh', getGitItemName('leaf'))
  const stdout = expect.stringMatching(/installs master instead.*Add ref=main to the source/s)
  expect(await warm('?depth=1')).toMatchObject({ code: 1, stdout })
  expect([(await warm('?depth=1&ref=main')).code, (await warm('')).code]).toEqual([0, 0])
})
