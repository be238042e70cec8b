import { execFileSync } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'
import { LOCK_FILE, TestLaptop } from './laptop.ts'

const INCOMPLETE = `provider "${REGISTRY_HOST}/acme/widget" {\n  version = "1.0.0"\n}\n`

const block = (type: string, name: string, source: string, path = `"${name}"`) =>
  `${type} "${name}" {\n  source = "${source}"\n  path = ${path}\n}\n`

test.runIf(hasPrograms('git'))('lock checks and completes exactly the lock files that a stack may use', async () => {
  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await using mirror = await startMirror({ origin })
  await using laptop = await TestLaptop.create()
  await laptop.useMirror(mirror)
  const used = [
    'by-variable/.terragrunt-stack/prod',
    'live/.terragrunt-stack/app',
    'live/.terragrunt-stack/remote/.terragrunt-stack/any',
    'live/flat',
    'units/own',
  ]
  const skipped = ['app/.terragrunt-cache/a', 'app/examples', 'ignored', 'own', 'removed']
    .map((path) => `live/.terragrunt-stack/${path}`)
    .concat('live/overwritten', 'moved-away/.terragrunt-stack/app')
  const cwd = await laptop.project({
    ...Object.fromEntries([...used, ...skipped].map((path) => [`${path}/${LOCK_FILE}`, INCOMPLETE])),
    '.gitignore': 'ignored\n',
    'units/app/terragrunt.hcl': '',
    'units/own/terragrunt.hcl': '',
    'by-variable/terragrunt.stack.hcl': block('unit', 'app', '../units/app', 'get_env("STAGE", "dev")'),
    'live/terragrunt.stack.hcl':
      block('unit', 'app', '../units/app') +
      block('unit', 'ignored', '../units/app') +
      block('unit', 'own', '../units/own') +
      block('unit', 'overwritten', '../units/own', '"overwritten"\n  no_dot_terragrunt_stack = true') +
      block('stack', 'remote', 'github.com/acme/catalog//stack'),
  })
  execFileSync('git', ['init', '--quiet', '--template=', cwd])
  const lock = (...args: string[]) => laptop.terramirror(['lock', '--platform', 'linux_amd64', ...args], { cwd })

  const { code, stdout, stderr } = await lock('--check', '--json')
  expect(code).toBe(1)
  expect(JSON.parse(stdout).files).toMatchObject(used.map((path) => ({ file: `${path}/${LOCK_FILE}` })))
  expect(stderr).toMatch(/1 lock file that git ignores: .*\n.*2 lock files that Terragrunt overwrites/)

  expect(await lock()).toMatchObject({ code: 0, stdout: expect.stringContaining('5 updated') })
  for (const path of skipped) expect(await readFile(join(cwd, path, LOCK_FILE), 'utf8')).toBe(INCOMPLETE)
})

test('lock succeeds without a file to check only for an overwritten copy outside .terragrunt-stack', async () => {
  await using origin = await startOrigin()
  await using mirror = await startMirror({ origin })
  await using laptop = await TestLaptop.create()
  await laptop.useMirror(mirror)
  const check = async (...directories: string[]) => {
    const cwd = await laptop.project({
      ...Object.fromEntries(directories.map((path) => [`live/${path}/${LOCK_FILE}`, INCOMPLETE])),
      'unit/terragrunt.hcl': '',
      [`unit/${LOCK_FILE}`]: INCOMPLETE,
      'live/terragrunt.stack.hcl':
        block('unit', 'app', '../unit') + block('unit', 'flat', '../unit', '"flat"\n  no_dot_terragrunt_stack = true'),
    })
    return await laptop.terramirror(['lock', '--check', 'live'], { cwd })
  }
  const leftovers = ['.terragrunt-stack/app', '.terragrunt-stack/removed']

  expect(await check('flat')).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^0 lock files .*: nothing to do/),
    stderr: expect.stringContaining('skipped 1 lock file that Terragrunt overwrites'),
  })
  expect(await check('flat', ...leftovers)).toMatchObject({ code: 0 })
  expect(await check(...leftovers)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`every ${LOCK_FILE} in or below live was skipped`),
  })
})
