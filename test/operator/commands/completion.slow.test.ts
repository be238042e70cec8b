import { execFile } from 'node:child_process'
import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { CachedModulePage, CachedPackagePage } from '../../../src/admin-api/inventory.ts'
import { MIRROR_PROCESS_ENV } from '../../fixtures/mirror-fixture.ts'
import { QUOTED_PROGRAM } from '../../programs.ts'
import { sampleModule, samplePackage } from '../samples.ts'
import { StubAdminServer } from '../stub-admin-server.ts'

const run = promisify(execFile)

let api: StubAdminServer

beforeAll(async () => {
  api = await StubAdminServer.start()
  const items = [samplePackage(), samplePackage({ version: '5.99.0' }), samplePackage({ platform: 'darwin_arm64' })]
  api.respondWith('GET packages', CachedPackagePage, { items, next: null })
  api.respondWith('GET modules', CachedModulePage, { items: [sampleModule()], next: null })
  const file = join(api.directory, 'terramirror')
  await writeFile(file, `#!/bin/sh\nexec ${QUOTED_PROGRAM} "$@"\n`)
  await chmod(file, 0o755)
})
afterAll(() => api[Symbol.asyncDispose]())

/** What bash offers for the last of these words when the tab key is pressed. */
async function complete(...words: string[]): Promise<string[]> {
  const script = `source <(terramirror completion bash); COMP_WORDS=(terramirror "$@"); COMP_CWORD=$#
    compopt() { :; }; __terramirror_complete; printf '%s\\n' "\${COMPREPLY[@]}"`
  const env = { ...MIRROR_PROCESS_ENV, PATH: `${api.directory}:${process.env.PATH}` }
  // Other commands wait 60 seconds for the mirror.
  const { stdout } = await run('bash', ['--norc', '-c', script, 'bash', ...words], { env, timeout: 45_000 })
  return stdout.split('\n').filter((line) => line !== '')
}

test('shell completion offers commands and their options', async () => {
  expect(await complete('pur')).toEqual(['purge'])
  expect(await complete('')).toEqual(expect.arrayContaining(['serve', 'warm', 'completion']))
  expect(await complete('purge', '--fo')).toEqual(['--forget'])
})

test('shell completion offers cached addresses, versions and platforms, with or without the host', async () => {
  const words = ['show', ...api.options]
  expect(await complete(...words, '')).toEqual([
    'registry.terraform.io/hashicorp/aws',
    'registry.terraform.io/terraform-aws-modules/vpc/aws',
  ])
  expect(await complete(...words, 'hashi')).toEqual(['hashicorp/aws'])
  expect(await complete(...words, 'hashicorp/aws', '')).toEqual(['5.100.0', '5.99.0'])
  expect(await complete(...words, 'hashicorp/aws', '5.100.0', '')).toEqual(['linux_amd64', 'darwin_arm64'])
})

test('shell completion falls back to file names', async () => {
  const env = { ...MIRROR_PROCESS_ENV, PATH: `${api.directory}:${process.env.PATH}` }
  const script = 'source <(terramirror completion bash); complete -p terramirror; terramirror complete -- warm ../x'
  const { stdout } = await run('bash', ['--norc', '-c', script], { env })
  expect(stdout).toBe('complete -o default -F __terramirror_complete terramirror\n:0\n')
})

test('shell completion offers no items if the mirror is unreachable', async () => {
  expect(await complete('show', '--server', 'unix:/nonexistent/socket', 'ha')).toEqual([])
})

test.each(['zsh', 'fish'])('"terramirror completion" prints a script for %s', async (shell) => {
  const { stdout } = await run(join(api.directory, 'terramirror'), ['completion', shell], { env: MIRROR_PROCESS_ENV })
  expect(stdout).toContain('terramirror complete -- ')
})

test('shell completion does not keep the user waiting for a mirror that hangs', async () => {
  await using hanging = await StubAdminServer.start()
  hanging.route('GET packages', () => new Promise(() => undefined))
  expect(await complete('show', ...hanging.options, 'hashicorp/aws', '')).toEqual([])
})
