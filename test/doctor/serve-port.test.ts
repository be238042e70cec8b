import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { freePorts } from '../fixtures/free-port.ts'
import { type SpawnedMirror, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { PROGRAM } from '../programs.ts'

const opened = new AsyncDisposableStack()
let ports: Record<'configured' | 'served' | 'other', number>
let mirror: SpawnedMirror

beforeAll(async () => {
  const [configured = 0, served = 0, other = 0] = await freePorts(3)
  ports = { configured, served, other }
  mirror = opened.use(
    await spawnMirror({
      origin: opened.use(await startOrigin()),
      config: { listen: { port: configured }, admin: 'off', archives: { maxSize: '100MB' } },
      program: ['sh', '-c', `exec "$@" --port ${served}`, 'sh', ...PROGRAM],
    }),
  )
})
afterAll(() => opened.disposeAsync())

/** The exit code, and the names of the ports in the output. */
async function run(...args: string[]): Promise<{ code: number; ports: string[] }> {
  const { code, stdout } = await runCommand([...args, '--config', join(mirror.directory, 'config.yaml')])
  const shown = Object.entries(ports).filter(([, port]) => new RegExp(`[: ]${port}\\b`).test(stdout))
  return { code, ports: shown.map(([name]) => name) }
}

describe('after serve --port', () => {
  test('doctor and client-config use that port', async () => {
    expect(await run('doctor', '--offline')).toEqual({ code: 0, ports: ['served'] })
    expect(await run('client-config')).toEqual({ code: 0, ports: ['served'] })
  })

  test('--set listen.port takes precedence', async () => {
    const set = ['--set', `listen.port=${ports.other}`]
    expect(await run('doctor', '--offline', ...set)).toEqual({ code: 1, ports: ['other'] })
    expect(await run('client-config', ...set)).toEqual({ code: 0, ports: ['other'] })
  })

  test('--base-url takes precedence as the URL that clients use', async () => {
    const baseUrl = ['--base-url', `https://localhost:${ports.other}/`]
    expect(await run('doctor', '--offline', ...baseUrl)).toEqual({ code: 1, ports: ['served', 'other'] })
    expect(await run('client-config', ...baseUrl)).toEqual({ code: 0, ports: ['other'] })
  })
})

describe('after a mirror with --port was killed', () => {
  beforeAll(() => mirror.kill())

  test('doctor and client-config use the configured port', async () => {
    expect((await run('doctor', '--offline')).ports).toEqual(['configured'])
    expect(await run('client-config')).toEqual({ code: 0, ports: ['configured'] })
  })
})
