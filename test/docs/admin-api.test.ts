import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { requestAdmin } from '../fixtures/admin-client.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { hasPrograms } from '../prerequisites.ts'

const execute = promisify(execFile)
const HOST = 'registry.terraform.io'
const LOCK_HEADER = '# This file is maintained automatically by "terraform init".\n'
const page = ['admin-api.md', 'warming.md']
  .map((name) => readFileSync(new URL(`../../docs/${name}`, import.meta.url), 'utf8'))
  .join('')
const [setUp = '', ...examples] = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, text = '']) => text)
const commands = examples
  .filter((text) => !text.includes('jq '))
  .flatMap((text) => text.replaceAll('\\\n', '').replaceAll('|\n', '|').trim().split('\n'))
  .filter((line) => !line.startsWith('terramirror '))
const jqScript = examples.filter((text) => text.includes('jq ')).join('')

let origin: TestOrigin
let mirror: TestMirror
let job: string

beforeAll(async () => {
  origin = await startOrigin({ hosts: [HOST] })
  for (const version of ['3.0.0', '3.1.0']) {
    await origin.publish({ provider: 'hashicorp/random', version, platforms: ['linux_amd64'] })
  }
  mirror = await startMirror({ origin, config: { policy: { preReleases: false } } })
  for (const [root, version] of Object.entries({ app: '3.0.0', network: '3.1.0' })) {
    const directory = `${mirror.directory}/infra/${root}`
    const lock = `${LOCK_HEADER}\nprovider "${HOST}/hashicorp/random" {\n  version = "${version}"\n}\n`
    await mkdir(directory, { recursive: true })
    await writeFile(`${directory}/.terraform.lock.hcl`, lock)
    await writeFile(`${directory}/main.tf`, 'resource "random_id" "a" {}\n')
  }
  const body = { providers: [{ source: 'hashicorp/random', version: '3.0.0' }], platforms: ['linux_amd64'] }
  job = (await requestAdmin(mirror, '/warm', { method: 'POST', body })).json.id
  await requestAdmin(mirror, `/jobs/${job}/events`)
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

/** Runs a command of the page as it stands, in the shell that the page sets up. */
async function run(command: string): Promise<{ status: number; body: string }> {
  const withStatus = command.replace(/\b(admin|curl) /, "$1 --write-out '\\n%{http_code}' ")
  // Only the admin function may depend on that setup.
  const shell = command.includes('curl ') ? '' : setUp
  const script = `${shell}\n${withStatus.replaceAll('JOB', job)}\n`.replaceAll(
    'https://localhost:8444/',
    mirror.adminUrl,
  )
  const { stdout } = await execute('bash', ['-euc', script], { cwd: mirror.directory })
  const [, body = '', status = ''] = /^(.*)\n(\d{3})$/s.exec(stdout) ?? []
  return { status: Number(status), body }
}

describe('the requests in docs/admin-api.md and docs/warming.md', () => {
  /** These commands may return 404, because the item is not cached or was already removed. */
  const MAY_BE_MISSING = /aws|terraform-aws-modules|DELETE .*random/

  test.each(commands)('the documented admin API request works: %s', async (command) => {
    // The purges before it leave nothing to export.
    if (command.includes('/export?')) await mirror.archive('hashicorp/random', '3.1.0', 'linux_amd64')
    const { status, body } = await run(command)
    if (status === 404 && MAY_BE_MISSING.test(command)) expect(body).toMatch(/ITEM_NOT_FOUND/)
    else expect([200, 201, 202, 204], body).toContain(status)
  })

  test('the documented request for lock files fails if one of them cannot be read', async () => {
    const unreadable = `${mirror.directory}/infra/other/.terraform.lock.hcl`
    await mkdir(unreadable, { recursive: true })
    onTestFinished(() => rm(unreadable, { recursive: true }))
    const command = commands.find((each) => each.includes('cat infra/'))?.replace('--fail-with-body', '') ?? ''
    expect((await run(command)).status).toBe(400)
  })

  test('the documented success and failure of a warm are what the mirror responds', async () => {
    const shown = [...page.matchAll(/^```json\n(.*?)^```/gms)].map(([, text = '']) => JSON.parse(text))
    const warm = commands.find((command) => command.includes('warm?wait=true'))?.replace('--fail-with-body', '') ?? ''
    const responses = [await run(warm), await run(warm.replace('~> 3.0', '9.9.9'))]
    expect(responses.map(({ status }) => status)).toEqual([201, 422])
    expect(responses.map(({ body }) => JSON.parse(body))).toMatchObject(shown.filter((each) => 'succeeded' in each))
  })

  test.runIf(hasPrograms('jq'))(
    'the documented script warms several roots, and fails if one of them does',
    async () => {
      const script = jqScript.replaceAll('https://localhost:8444/', mirror.adminUrl)
      const warm = () => execute('sh', ['-euc', script], { cwd: mirror.directory })
      const readReport = () => readFile(`${mirror.directory}/warm.json`, 'utf8')
      await warm()
      expect(JSON.parse(await readReport()).pin.items).toHaveLength(2)

      // Root can read everything, so a loop stands in for a directory that `find` cannot enter.
      await symlink('..', `${mirror.directory}/infra/app/loop`)
      await expect(warm()).rejects.toMatchObject({ code: 22 })
      await rm(`${mirror.directory}/infra/app/loop`)

      await writeFile(`${mirror.directory}/infra/app/a beta.tf`, 'provider "beta" {\n  version = "1.0.0"\n}\n')
      await expect(warm()).rejects.toMatchObject({ code: 22 })
      expect(await readReport()).toContain('hashicorp/beta')
    },
  )

  test.runIf(hasPrograms('jq'))('the documented script finds linked modules, and roots below modules', async () => {
    const cwd = join(mirror.directory, 'checkout')
    const files = {
      'infra/app/main.tf': 'module "net" {\n  source = "../modules/net"\n}\n',
      'net/main.tf': 'provider "random" {\n  version = "3.0.0"\n}\n',
      'infra/modules/locked/.terraform.lock.hcl': `provider "${HOST}/hashicorp/random" {\n  version = "3.1.0"\n}\n`,
      'infra/modules/plain/main.tf': '',
      'infra/modules/unit/terragrunt.hcl': 'terraform {\n  source = "../.."\n}\n',
      'infra/modules/unit/main.tf': 'module "net" {\n  source = "./modules/net"\n}\n',
    }
    for (const [path, text] of Object.entries(files)) {
      await mkdir(dirname(join(cwd, path)), { recursive: true })
      await writeFile(join(cwd, path), text)
    }
    await symlink('../../net', join(cwd, 'infra/modules/net'))
    await symlink('../data', join(cwd, 'data'))
    // Clients ignore an editor's lock link, and a directory with any name.
    await symlink('user@host.1234', join(cwd, 'infra/app/.#main.tf'))
    await mkdir(join(cwd, 'infra/notes.tf'))
    const script = jqScript.replaceAll('https://localhost:8444/', mirror.adminUrl)
    await execute('sh', ['-euc', script], { cwd })
    const { cached, coverage } = JSON.parse(await readFile(join(cwd, 'warm.json'), 'utf8'))
    expect(cached).toHaveLength(2)
    expect(coverage.roots).toMatchObject(
      ['app', 'modules/locked', 'modules/plain', 'modules/unit'].map((each) => ({ path: `infra/${each}` })),
    )

    for (const name of ['dangling.tf', '.terraform.lock.hcl']) {
      await symlink('../gone', join(cwd, 'infra/app', name))
      await expect(execute('sh', ['-euc', script], { cwd })).rejects.toThrow('returned error: 400')
      await rm(join(cwd, 'infra/app', name))
    }
  })

  test('the page covers every route of the admin API', async () => {
    const { json } = await requestAdmin(mirror, '/openapi.json')
    const missing = Object.entries<object>(json.paths).flatMap(([path, operations]) => {
      const pattern = new RegExp(
        `(?:\\$ADMIN|/api/v1)${path.slice('/admin/api/v1'.length).replaceAll(/\{\w+\}/g, '[^/"?]+')}["?]`,
      )
      const usedMethods = commands.filter((command) => pattern.test(command)).map(methodOf)
      return Object.keys(operations)
        .map((method) => method.toUpperCase())
        .filter((method) => !usedMethods.includes(method))
        .map((method) => `${method} ${path}`)
    })
    expect(missing).toEqual([
      'POST /admin/api/v1/export/incremental',
      'POST /admin/api/v1/publish',
      'GET /admin/api/v1/unpublish',
      'POST /admin/api/v1/unpublish',
      'GET /admin/api/v1/openapi.json',
    ])
    expect(page).toContain('`POST /export/incremental`')
    expect(page).toContain('`POST /publish?')
    expect(page).toContain('`POST /unpublish?')
    expect(page).toContain('`GET /openapi.json`')
  })
})

function methodOf(command: string): string {
  return /--request (\w+)/.exec(command)?.[1] ?? (/--json|--data| -d /.test(command) ? 'POST' : 'GET')
}
