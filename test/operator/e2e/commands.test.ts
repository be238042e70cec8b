import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePort } from '../../fixtures/free-port.ts'
import { MIRROR_PROCESS_ENV, type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { createModuleWorkspace } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { publishSampleModules } from '../../fixtures/origin/sample-modules.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { PROGRAM } from '../../programs.ts'
import { isPseudoTerminalAvailable, runInPseudoTerminal } from '../pseudo-terminal.ts'

/** Runs the commands against a real mirror. They find its socket and token through its configuration alone. */

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const ITEM = `${WIDGET} 1.1.0 ${CURRENT_PLATFORM}`

let opened: AsyncDisposableStack
let origin: TestOrigin
let mirror: SpawnedMirror

beforeAll(async () => {
  opened = new AsyncDisposableStack()
  origin = opened.use(await startOrigin())
  for (const version of ['1.0.0', '1.1.0', '2.0.0']) {
    await origin.publish({
      provider: 'acme/widget',
      version,
      platforms: ['linux_amd64', 'linux_arm64', 'darwin_arm64'],
    })
  }
  await origin.publish({ provider: 'acme/gadget', version: '3.0.0', platforms: ['linux_amd64', 'linux_arm64'] })
  await publishSampleModules(origin, opened)
  mirror = opened.use(await startSocketMirror())
})
afterAll(() => opened.disposeAsync())

function startSocketMirror(): Promise<SpawnedMirror> {
  const admin = { listen: { socket: './admin.sock' } }
  return spawnMirror({ origin, config: { admin, origins: { [REGISTRY_HOST]: { allowPrivateAddresses: true } } } })
}

const configArgs = (of = mirror) => ['--config', join(of.directory, 'config.yaml')]
const run = (...args: string[]) => runCommand([...args, ...configArgs()])
const json = async (...args: string[]) => JSON.parse((await run(...args, '--json')).stdout)

/** Runs the program as a process of its own, without a terminal. */
async function runProcess(...args: string[]): Promise<{ code: number; stdout: string; stderr: string }> {
  const [program, ...first] = PROGRAM
  const child = spawn(program, [...first, ...args], { env: MIRROR_PROCESS_ENV, stdio: ['ignore', 'pipe', 'pipe'] })
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  return { code: Number(code), stdout, stderr }
}

describe('item names', () => {
  test('warm, verify, export and purge accept the same item names', async () => {
    expect((await run('warm', WIDGET, '2.0.0', 'linux_arm64')).code).toBe(0)
    const verified = await run('verify', 'acme/widget', '2.0.0')
    expect(verified).toMatchObject({ code: 0, stdout: expect.stringContaining(': 1 intact; ') })
    const file = join(mirror.directory, 'named.tar')
    expect(await json('export', file, 'acme/widget@2.0.0')).toMatchObject({ items: 1 })
    expect((await run('purge', 'acme/widget 2.0.0 linux_arm64', '--yes')).code).toBe(0)
  })

  test('verify, purge and export fail with a message if the named item is not cached', async () => {
    for (const name of ['acme/typo', `${REGISTRY_HOST}/acme/typo`]) {
      for (const args of [['verify'], ['purge', '--yes'], ['export', join(mirror.directory, 'none.tar')]]) {
        const { code, stderr } = await runProcess(...args, name, ...configArgs())
        expect([code, stderr], args[0]).toEqual([1, expect.stringMatching(/nothing .*cached/)])
      }
    }
  })
})

describe('warm', () => {
  test('warm plans and fetches the requested version, and does not fetch it twice', async () => {
    const plan = await run('warm', `${WIDGET}@~> 1.0`, '--platform', CURRENT_PLATFORM, '--dry-run')
    expect([plan.code, plan.stdout]).toEqual([0, expect.stringContaining(ITEM)])
    const first = await runProcess('warm', `${WIDGET}@~> 1.0`, '--platform', CURRENT_PLATFORM, ...configArgs())
    expect(first, mirror.logText).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^warm done in .*: 1 fetched; /),
    })
    expect(first.stderr).not.toContain('\u001b')
    const second = await run('warm', `${WIDGET}@1.1.0`, '--platform', CURRENT_PLATFORM)
    expect(second).toMatchObject({ code: 0, stdout: expect.stringMatching(/: 1 already cached; /) })
  })

  test('warm exits with 1 for an unpublished provider, and with 2 for invalid input', async () => {
    const absent = await run('warm', `${WIDGET}@1.1.0`, `${REGISTRY_HOST}/acme/nothing`, '--platform', CURRENT_PLATFORM)
    expect(absent.code).toBe(1)
    expect(absent.stdout).toMatch(/acme\/nothing.*not published/)
    expect((await run('warm', `${WIDGET}@1.x`)).code).toBe(2)
    expect((await run('warm', '--lock-file', '/etc/hosts')).code).toBe(2)
  })

  test.skipIf(!isPseudoTerminalAvailable())('warm shows progress bars on a terminal', async () => {
    using _fault = origin.fault({ kind: 'archive', provider: 'acme/gadget' }, { delayMs: 1500 })
    const args = ['warm', `${REGISTRY_HOST}/acme/gadget`, '--platform', 'linux_amd64', '--platform', 'linux_arm64']
    await using terminal = runInPseudoTerminal([...args, ...configArgs()])
    await terminal.waitFor(/items \[-+\] 0 of 2/)
    expect(await terminal.exitCode, terminal.screen).toBe(0)
    expect(terminal.screen).toMatch(/warm done in .*: 2 fetched; /)
  })

  test('warm finishes its job after the mirror is killed and restarted', async () => {
    await using other = await startSocketMirror()
    const fault = origin.fault({ kind: 'archive', version: '2.0.0' }, { hang: true })
    const args = ['warm', `${WIDGET}@2.0.0`, '--platform', 'linux_amd64', '--json']
    const running = runProcess(...args, ...configArgs(other))
    await expect.poll(() => fault.hitCount).toBeGreaterThan(0)
    // The job can reach the origin before the command has learned its id.
    await expect.poll(() => other.logLines).toContainEqual(expect.objectContaining({ method: 'POST', status: 202 }))
    await other.kill()
    fault.clear()
    await other.start()
    const { code, stdout, stderr } = await running
    expect(code, stderr).toBe(0)
    expect(JSON.parse(stdout)).toMatchObject({ state: 'done', outcomes: { done: 1 } })
  })
})

test.skipIf(terraformAvailable() === undefined)(
  'terraform init works without the origin after its directory was warmed',
  async () => {
    await using other = await startSocketMirror()
    const net = { source: `${REGISTRY_HOST}/acme/net/aws`, version: '~> 1.0' }
    await using workspace = await createModuleWorkspace(other, { net, beside: { source: '../modules/beside' } })
    const beside = join(workspace.dir, '..', 'modules', 'beside')
    await mkdir(beside, { recursive: true })
    const requirements = `gadget = {\n source = "${REGISTRY_HOST}/acme/gadget"\n version = ">= 2.0"\n }`
    await writeFile(
      join(beside, 'main.tf'),
      `terraform {\n required_providers {\n ${requirements}\n }\n}\noutput "name" {\n value = "beside"\n}\n`,
    )
    const root = `widget = {\n source = "${WIDGET}"\n version = "~> 1.0"\n }`
    await writeFile(join(workspace.dir, 'versions.tf'), `terraform {\n required_providers {\n ${root}\n }\n}\n`)
    const warmed = await runCommand([
      'warm',
      workspace.dir,
      '--platform',
      CURRENT_PLATFORM,
      '--pin',
      'prod',
      ...configArgs(other),
    ])
    expect(warmed.code, warmed.stdout + warmed.stderr).toBe(0)
    expect(warmed.stdout).toMatch(/: 3 fetched; /)
    await origin.stop()
    try {
      const init = await workspace.run(['init'])
      expect(init.code, init.output).toBe(0)
      expect(await workspace.installed()).toEqual([
        `${REGISTRY_HOST}/acme/gadget/3.0.0/${CURRENT_PLATFORM}`,
        `${WIDGET}/1.1.0/${CURRENT_PLATFORM}`,
      ])
    } finally {
      await origin.start()
    }
    const purge = await runCommand(['purge', WIDGET, '--yes', ...configArgs(other)])
    expect([purge.code, purge.stdout]).toEqual([1, expect.stringMatching(/kept, because .* pinned/)])
  },
)

describe('commands on cached items', () => {
  test('list, show, explain, stats and origins report on the cached items', async () => {
    await run(
      'warm',
      `${WIDGET}@1.1.0`,
      '--module',
      `${REGISTRY_HOST}/acme/net/aws@1.0.0`,
      '--platform',
      CURRENT_PLATFORM,
    )
    expect((await run('list', 'widget')).stdout).toMatch(new RegExp(`^${WIDGET} +1\\.1\\.0 +${CURRENT_PLATFORM} `, 'm'))
    expect((await run('list', '--modules')).stdout).toContain(`${REGISTRY_HOST}/acme/net/aws`)
    const shown = await run('show', 'acme/widget', '1.1.0')
    expect(shown.stdout).toMatch(new RegExp(`^item +${ITEM}$`, 'm'))
    expect(shown.stdout).toMatch(/^authenticated +by checksums signed with key [0-9A-F]{16}, /m)
    expect((await run('show', 'acme/net/aws', '1.0.0')).stdout).toMatch(/^revision +\S+/m)
    const explained = await run('explain', WIDGET, '1.1.0')
    expect([explained.code, explained.stdout]).toEqual([0, expect.stringMatching(/^ok {2}/m)])
    expect((await json('stats')).packages.count).toBeGreaterThan(0)
    expect((await run('origins')).stdout).toMatch(new RegExp(`^${REGISTRY_HOST} +healthy `, 'm'))
  })

  test('verify, refresh, pin and purge work on cached items', async () => {
    await run('warm', `${WIDGET}@1.0.0`, '--platform', 'linux_amd64', '--platform', 'linux_arm64')
    const verified = await run('verify', `${WIDGET} 1.0.0`)
    expect(verified, verified.stdout).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^verify done .*: \d+ intact/),
    })
    expect((await run('refresh', WIDGET, '1.0.0')).code).toBe(0)
    expect((await run('pin', 'set', 'base', `${WIDGET} 1.0.0 linux_amd64`)).stdout).toMatch(
      /^pinned as base: 1 name, 1 cached/,
    )
    expect((await run('pin')).stdout).toMatch(/^base +1 /m)
    const purged = await json('purge', `${WIDGET} 1.0.0`, '--yes')
    expect(purged).toMatchObject({ removed: [`${WIDGET} 1.0.0 linux_arm64`], pinned: [`${WIDGET} 1.0.0 linux_amd64`] })
    expect((await run('pin', 'delete', 'base')).code).toBe(0)
    expect((await run('pin', 'show', 'base')).code).toBe(1)
    expect((await run('purge', WIDGET, '1.0.0', '--yes')).code).toBe(0)
  })

  test('a finished job can be watched, listed and shown, and canceling it has no effect', async () => {
    const { stdout } = await run('warm', `${WIDGET}@1.1.0`, '--detach')
    const id = stdout.trim()
    expect((await run('jobs', 'watch', id)).code).toBe(0)
    expect((await run('jobs')).stdout).toMatch(new RegExp(`^${id} +warm +done `, 'm'))
    expect((await run('jobs', 'show', id)).stdout).toContain(WIDGET)
    expect((await json('jobs', 'cancel', id)).state).toBe('done')
    expect((await run('jobs', 'show', 'no-such-job')).code).toBe(1)
  })
})

describe('reaching the mirror', () => {
  test('commands explain the mistake when given the public port or a wrong token', async () => {
    const caFile = join(mirror.dataDir, 'state', 'tls', 'ca.pem')
    for (const command of [['list'], ['verify', '--detach'], ['import', caFile]]) {
      const wrongPort = await runCommand([...command, '--server', mirror.url, '--token', 'x', '--ca-file', caFile])
      expect(wrongPort).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('is where the mirror serves clients'),
      })
    }
    expect(await run('list', '--token', 'guess')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('does not accept the token; it came from --token'),
    })
  })

  test('commands connect over TLS with the CA and token that they find through the configuration', async () => {
    await using other = await spawnMirror({ origin, config: { admin: { listen: { port: await freePort() } } } })
    expect(await runCommand(['list', ...configArgs(other)])).toMatchObject({ code: 0, stdout: '' })
    await other.kill()
    expect((await runCommand(['list', ...configArgs(other)])).stderr).toMatch(
      /^nothing listens at https:\/\/localhost:\d+\//,
    )
  })
})
