import { spawn } from 'node:child_process'
import { hash, X509Certificate } from 'node:crypto'
import { cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { waitForProcessResult } from '../client/laptop.ts'
import { type SpawnedMirror, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'

import { startReleaseSite, type TestReleaseSite } from '../fixtures/release-site.ts'

const TOKEN = 'a-token-that-is-long-enough-for-the-mirror'

let directory: string
let origin: TestOrigin
let site: TestReleaseSite
let mirror: SpawnedMirror

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-action-'))
  // A runner gets the repository without its node_modules.
  for (const path of ['action', 'src', 'package.json']) {
    await cp(join(PROJECT_ROOT, path), join(directory, path), { recursive: true })
  }
  origin = await startOrigin()
  site = await startReleaseSite()
  const auth = { tokens: { ci: { sha256: hash('sha256', TOKEN) } } }
  mirror = await spawnMirror({ origin, config: { auth, programs: site.programs } })
  await writeFile(join(directory, 'ca.pem'), mirror.caPem)
})
afterAll(async () => {
  for (const each of [mirror, site, origin]) await each[Symbol.asyncDispose]()
  await rm(directory, { recursive: true })
})

/** Runs the action as a runner does: every declared input is a variable, and files carry the results to later steps. */
async function runAction(inputs: Record<string, string>, variables: NodeJS.ProcessEnv = {}) {
  const action = parse(await readFile(join(PROJECT_ROOT, 'action.yml'), 'utf8'))
  expect(Object.keys(action.inputs)).toEqual(expect.arrayContaining(Object.keys(inputs)))
  const temp = await mkdtemp(join(directory, 'runner temp '))
  const files = { GITHUB_PATH: `${temp}/path`, GITHUB_ENV: `${temp}/env`, GITHUB_OUTPUT: `${temp}/output` }
  for (const file of Object.values(files)) await writeFile(file, '')
  const given = Object.keys(action.inputs).map((name) => [
    `INPUT_${name.toUpperCase()}`,
    inputs[name] ?? action.inputs[name].default ?? '',
  ])
  const job = { HOME: temp, PATH: '/usr/bin:/bin', TERRAMIRROR_TOKEN: TOKEN, ...variables }
  const env = { ...job, RUNNER_TEMP: temp, ...files, ...Object.fromEntries(given) }
  const result = await waitForProcessResult(spawn(process.execPath, [action.runs.main], { cwd: directory, env }))
  const [path, added, output] = await Promise.all(Object.values(files).map((file) => readFile(file, 'utf8')))
  const runStep = (line: string) =>
    waitForProcessResult(
      spawn('sh', ['-ec', line], { cwd: temp, env: { ...job, PATH: `${path?.trim()}:${job.PATH}` } }),
    )
  return { ...result, path, added, output, runStep }
}

test('the action makes the command, the mirror URL and the CA available to later steps', async () => {
  const sha256 = hash('sha256', (await mirror.request('/install/terramirror.tgz')).body)
  const run = await runAction({ url: mirror.url.slice(0, -1), 'ca-file': 'ca.pem', sha256 })
  expect(run).toMatchObject({
    code: 0,
    stderr: '',
    added: `TERRAMIRROR_URL=${mirror.url}\n`,
    output: `sha256=${sha256}\n`,
  })
  const step = await run.runStep('env TF_VAR_a-b=kept terramirror exec -- env')
  expect(step).toMatchObject({ code: 0, stdout: expect.stringContaining('TF_VAR_a-b=kept') })
})

test('the action installs programs by version, range and version file', async () => {
  await site.publish('terraform', '1.15.5')
  await site.publish('tofu', '1.11.2')
  await site.publish('terragrunt', '1.0.6')
  await writeFile(join(directory, '.terragrunt-version'), '1.0.6\n')
  const versions = { 'terraform-version': '1.15.5', 'tofu-version': '~> 1.11.0', 'terragrunt-version': 'file' }
  const run = await runAction({ url: mirror.url, 'ca-file': 'ca.pem', ...versions }, site.env)
  expect(run).toMatchObject({ code: 0, stderr: '' })
  const { stdout } = await run.runStep('terraform; tofu; terragrunt')
  expect(stdout).toBe('terraform 1.15.5\ntofu 1.11.2\nterragrunt 1.0.6\n')
})

test('the action accepts a CA fingerprint instead of a CA file', async () => {
  const { fingerprint256 } = new X509Certificate(mirror.caPem)
  expect(await runAction({ url: mirror.url, 'ca-fingerprint': fingerprint256 })).toMatchObject({ code: 0 })
})

test.each([
  [
    'a package that does not match the pinned checksum',
    { 'ca-file': 'ca.pem', sha256: '0'.repeat(64) },
    'update the input sha256',
  ],
  ['a version that does not exist', { 'ca-file': 'ca.pem', 'tofu-version': '0.0.1' }, 'cannot install tofu@0.0.1'],
  ['a range that a setup action reads differently', { 'tofu-version': '~> 1.11' }, 'write all three numbers'],
  ['a series that YAML may have shortened', { 'tofu-version': '1.1' }, 'write 1.10.x or 1.1.x'],
  ['a version from an unset variable', { 'ca-file': 'ca.pem', 'tofu-version': '' }, 'tofu-version is empty'],
  ['a checksum from an unset variable', { 'ca-file': 'ca.pem', sha256: '' }, 'sha256 is empty'],
  ['an unknown CA', {}, 'set ca-file or ca-fingerprint'],
  ['a malformed checksum', { sha256: 'latest' }, 'expected 64 hexadecimal digits'],
  ['plain http without a checksum', { url: 'http://mirror.example.test/' }, 'use an https URL'],
  ['credentials in the URL', { url: 'https://user:secret@mirror.example.test/' }, 'without credentials'],
])('the action fails for %s, and adds nothing to the PATH', async (_, inputs, reason) => {
  const { code, stdout, path } = await runAction({ url: mirror.url, ...inputs })
  expect({ code, stdout, path }).toEqual({
    code: 1,
    stdout: expect.stringMatching(`(^|\n)::error::.*${reason}`),
    path: '',
  })
})

test.each(['terraform_version', 'terraform-version-file', 'opentofu-version'])(
  'the action rejects %s, an input of the setup actions, instead of ignoring it',
  async (name) => {
    const run = await runAction({ url: mirror.url, 'ca-file': 'ca.pem' }, { [`INPUT_${name.toUpperCase()}`]: '1.9.8' })
    expect(run).toMatchObject({ code: 1, stdout: expect.stringMatching(`^::error::${name} .* use \\w+-version`) })
  },
)

test('the action rejects the version "file" if the workflow sets a working directory', async () => {
  const run = await runAction({ url: mirror.url, 'terragrunt-version': 'file' }, { INPUT_WORKING_DIRECTORY: 'live' })
  expect(run).toMatchObject({ code: 1, stdout: expect.stringMatching(/^::error::working_directory .* later step/) })
})

test('the action trusts only the given CA even with NODE_TLS_REJECT_UNAUTHORIZED=0, and hints at a proxy', async () => {
  await writeFile(join(directory, 'other.pem'), site.caPem)
  const { stdout } = await runAction({ url: mirror.url, 'ca-file': 'other.pem' }, { NODE_TLS_REJECT_UNAUTHORIZED: '0' })
  expect(stdout).toContain('a proxy that inspects TLS')
})
