import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { repetitions } from '../../repetitions.ts'
import { signInToConsole } from '../../server/ui/console-client.ts'

const HOST = 'git.example.test'
const opened = new AsyncDisposableStack()
let mirror: TestMirror

beforeAll(async () => {
  const git = { [HOST]: { include: ['**'] }, [`${HOST}:7990`]: { include: ['**'] } }
  const config = { git, mode: 'sealed', admin: { listen: { port: 0 } }, log: { format: 'json', level: 'trace' } }
  mirror = opened.use(await startMirror({ origin: opened.use(await startOrigin()), config }))
})
afterAll(() => opened.disposeAsync())

const run = (...args: string[]) => runAdminCommand(mirror, ...args)

async function submitToCommands(source: string): Promise<unknown[]> {
  const commands = [
    'show',
    'explain',
    'refresh',
    'verify',
    'usage',
    'warm',
    'warm --dry-run',
    'pin set ci',
    'purge --yes',
    'purge --dry-run',
    'purge --unpinned --yes',
    'unpublish --yes',
    'wanted --dismiss',
  ]
  const shown = [await run('export', join(mirror.directory, 'none.tar'), source)]
  for (const command of commands) shown.push(await run(...command.split(' '), source))
  return shown
}

async function submitToRoutes(source: string): Promise<unknown[]> {
  const send = async (method: string, path: string, body?: object) =>
    (await requestAdmin(mirror, path, { method, ...(body && { body }) })).text
  const encoded = encodeURIComponent(source)
  const { open, post } = await signInToConsole(mirror, await readAdminToken(mirror))
  return [
    (await open(`item?q=${encoded}`)).text,
    (await post('pin', { q: source, set: 'console' })).text,
    await send('GET', `/explain?address=${encoded}`),
    await send('GET', `/repositories?address=${encoded}`),
    await send('GET', `/export?prefix=${encoded}`),
    await send('DELETE', `/repositories?address=${encoded}`),
    await send('POST', '/refresh', { address: source }),
    await send('POST', '/verify', { prefix: source }),
    await send('POST', '/warm?wait=true', { modules: [{ source }] }),
    await send('POST', '/warm?wait=true', { configuration: { 'main.tf': `module "m" { source = "${source}" }` } }),
    await send('PUT', '/pins/api', { items: [source] }),
    String((await mirror.request(`/v1/client/explain-ref?repository=${encoded}&ref=v1`)).body),
  ]
}

test.for(
  [
    `git::https://first.last:123/SECRET@${HOST}/net.git`,
    `git::https://me@corp.example.test:123/SECRET//a@${HOST}/net.git`,
    `git::https://first.last:123/SECRET?ref=a@${HOST}/net.git`,
    `git::https://ci:123/SECRET@${HOST}`,
    `https://SECRET/SECRET@${HOST}`,
    ...repetitions(
      `git::https://first.last:/SECRET@${HOST}/net.git?ref=v1`,
      `git::https://first.last:123/SECRET SECRET@${HOST}/net.git`,
      `git::ssh://first.last:123/~SECRET@${HOST}/net.git`,
      'git::https://ci:123/SECRET/@gitlab/net.git',
      `https://ci:123/SECRET@${HOST}`,
      `git::https://ci:pa@s.s/SECRET@${HOST}`,
      `https://ci:123/SECRET SECRET@${HOST}/net.zip`,
    ),
  ].map((form, index) => [form, `planted${index}`] as const),
)('the password of %s is neither shown nor stored', async ([form, secret]) => {
  const source = form.replaceAll('SECRET', secret)
  const shown = [await submitToCommands(source), await submitToRoutes(source), mirror.logText]
  for await (const file of glob('**', { cwd: mirror.dataDir, withFileTypes: true }))
    if (file.isFile()) shown.push(await readFile(join(file.parentPath, file.name), 'utf8'))
  expect(JSON.stringify(shown).match(new RegExp(`.{0,100}${secret}.{0,40}`, 'g'))).toBeNull()
})

test('a path with an @ can be pinned if its host is configured or the @ is escaped, and stays pinned', async () => {
  const known = `git::https://${HOST}:7990/scm/~me@corp.example/net`
  const escaped = 'git::https://first.last:123/word%40git.example/net'
  const body = { items: [known, escaped] }
  expect(await requestAdmin(mirror, '/pins/kept', { method: 'PUT', body })).toMatchObject({ status: 200 })
  expect(await run('pin', 'set', 'kept', known, escaped)).toMatchObject({ code: 0 })
  await mirror.restart()
  expect(JSON.parse((await run('pin', 'show', 'kept', '--json')).stdout).items).toEqual([
    escaped,
    known.replace('@', '%40'),
  ])
})

test.each([
  ['explain', 0],
  ['refresh', 1],
  ['show', 1],
  ['pin set hint', 0],
  ['purge --yes', 1],
])('%s suggests git:: for a name at a git host, and for no other', async (command, code) => {
  const stderr = expect.stringContaining(`write git::https://${HOST}/acme/net`)
  expect(await run(...command.split(' '), `${HOST}/acme/net`)).toMatchObject({ code, stderr })
  expect((await run(...command.split(' '), 'other.example.test/acme/net')).stderr).not.toContain('git::')
})
