import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { get } from 'node:https'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findClients } from '../clients.ts'
import { GitStage, itemOf } from '../e2e/git-stage.ts'
import { HOST } from '../e2e/mirror-workspace.ts'
import { moduleCalls } from '../e2e/module-client.ts'
import { hasPrograms } from '../prerequisites.ts'
import { PROGRAM } from '../programs.ts'
import { commandOf, finish, Laptop, requireProviders } from './laptop.ts'

const [first] = findClients()
const EVERYTHING = {
  'main.tf':
    requireProviders({ widget: '1.0.0' }) +
    moduleCalls({
      registry: { source: `${HOST}/acme/net/aws`, version: '1.0.0' },
      https: { source: `${itemOf('plain')}.git?ref=v1.0.0` },
      ssh: { source: `git@${HOST}:git/acme/keyed.git?ref=v1.0.0` },
    }),
}

describe.runIf(hasPrograms('terraform', 'git'))('the built-in mirror', () => {
  let stage: GitStage
  const init = [first ? commandOf(first) : '', 'init']

  beforeAll(async () => {
    stage = await GitStage.open()
    for (const name of ['registered', 'plain', 'keyed']) await stage.publish(name)
    stage.origin.publishModule({
      module: 'acme/net/aws',
      version: '1.0.0',
      location: `${itemOf('registered')}.git?ref=v1.0.0`,
    })
    await stage.origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  })
  afterAll(() => stage?.[Symbol.asyncDispose]())

  test('is shared by 20 runs at once, which cause one download', async () => {
    await using laptop = await Laptop.create(first)
    await laptop.configureBuiltIn(stage.origin)
    stage.origin.reset()
    const projects = await Promise.all(Array.from({ length: 20 }, () => laptop.project(EVERYTHING)))
    const runs = await Promise.all(projects.map((cwd) => laptop.exec(init, { cwd })))
    expect(runs.filter(({ code }) => code !== 0)).toEqual([])
    expect(stage.origin.count('archive')).toBe(1)
    expect(stage.origin.gitFetches).toBe(3)
  })

  test('rejects other users, starts again after kill -9 in the middle of a command, and exits when idle', async () => {
    await using laptop = await Laptop.create(first)
    await laptop.configureBuiltIn(stage.origin)
    await laptop.exec(['true'])
    const { pid = 0, url = '', adminUrl = '', ca } = (await laptop.builtIn()) ?? {}
    for (const each of [`${url}v1/client`, `${adminUrl}admin/api/v1/stats`]) {
      const [response] = await once(get(each, { ca, agent: false }), 'response')
      expect(response.resume().statusCode).toBe(401)
    }
    for (const path of [laptop.cache, join(laptop.cache, 'mirror.json')])
      expect((await stat(path)).mode & 0o077).toBe(0)

    const cwd = await laptop.project(EVERYTHING)
    const env = { TERRAMIRROR_IDLE_TIMEOUT: '3s' }
    expect((await laptop.exec(['sh', '-c', `kill -KILL ${pid}; ${init.join(' ')}`], { cwd, env })).code).toBe(0)
    await expect.poll(() => laptop.builtIn()).toBeUndefined()
    await expect.poll(() => existsSync(join(laptop.cache, 'mirror/lock'))).toBe(false)
  })

  test("keeps none of its first caller's file descriptors, and is not restarted for an unrelated variable", async () => {
    await using laptop = await Laptop.create()
    await laptop.write({ '.config/terramirror/config.yaml': '# For CI_JOBS\nupstream: { retries: 0 }\n' })
    // The pipe of standard output closes only when no process has it.
    const command = ['bash', '-c', '"$@" 200>&1', 'bash', ...PROGRAM, 'exec', '--', 'true']
    expect((await finish(laptop.start(command))).code).toBe(0)
    const { pid } = (await laptop.builtIn()) ?? {}
    await laptop.exec(['true'], { env: { _: '/usr/bin/make', CI: 'other' } })
    expect(await laptop.builtIn()).toMatchObject({ pid })
  })

  test('says why it does not start', async () => {
    await using laptop = await Laptop.create()
    await laptop.write({ '.config/terramirror/config.yaml': 'listen: { port: 80 }\n' })
    expect(await laptop.exec(['true'])).toMatchObject({
      code: 1,
      summary: expect.stringContaining('has no setting "listen"'),
    })
  })
})
