import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { Agent, get, type IncomingMessage } from 'node:http'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { stringify } from 'yaml'
import { silentLog } from '../../../src/base/log.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { type RunningServer, startServer } from '../../../src/server/startup/server.ts'
import { freePort } from '../../fixtures/free-port.ts'
import { failureOf } from '../mirror/parts-fixture.ts'
import { makeTempFolder } from '../store/temp-folder.ts'

let stack: AsyncDisposableStack
let folder: string

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  folder = stack.use(await makeTempFolder()).path
})
afterEach(() => stack.disposeAsync())

/** Over plain HTTP, and without origins that could be asked. */
async function start(settings: { listen?: object } & Record<string, unknown> = {}): Promise<RunningServer> {
  const { listen, ...rest } = settings
  const file = join(folder, 'config.yaml')
  const admin = { listen: { port: 0 } }
  await writeFile(file, stringify({ mode: 'sealed', admin, ...rest, listen: { port: 0, tls: 'off', ...listen } }))
  const config = await loadConfig({ file, set: [], cwd: folder, env: {} })
  const server = await startServer({ config, version: '0.0.0-test', log: silentLog() })
  stack.defer(() => server.close(0))
  return server
}

async function ask(port: number, path: string, agent?: Agent): Promise<{ status: number; text: string }> {
  const [response] = (await once(get({ host: '127.0.0.1', port, path, agent }), 'response')) as [IncomingMessage]
  let text = ''
  for await (const piece of response) text += piece
  return { status: response.statusCode ?? 0, text }
}

describe('a server', () => {
  it('is ready after the start, and knows its URL', async () => {
    const server = await start()
    expect(server).toMatchObject({
      url: `http://localhost:${server.port}/`,
      caFile: undefined,
      caBundleFile: undefined,
    })
    expect(await ask(server.port, '/readyz')).toEqual({ status: 200, text: '{"status":"ready"}' })
  })

  it('uses the configured public URL instead', async () => {
    const publicUrl = 'https://mirror.example.com/behind/'
    const server = await start({ publicUrl })
    expect(server.url).toBe(publicUrl)
    expect(JSON.parse((await ask(server.port, '/nothing')).text)).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: 'https://mirror.example.com/behind/providers/',
    })
    const { text } = await ask(server.port, '/')
    expect(text).toContain('url = &quot;https://mirror.example.com/behind/providers/&quot;')
    expect(text).not.toContain(`127.0.0.1:${server.port}`)
  })

  it('tells clients without the base path how to reach it', async () => {
    const { port } = await start()
    const { status, text } = await ask(port, '/registry.terraform.io/hashicorp/aws/index.json')
    expect(status).toBe(404)
    expect(JSON.parse(text)).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: `https://127.0.0.1:${port}/providers/`,
    })
  })

  it.each(['index.json', '1.0.0.json'])('explains a doubled base path in %s', async (file) => {
    const { port } = await start()
    const { status, text } = await ask(port, `/providers/providers/registry.terraform.io/hashicorp/aws/${file}`)
    expect(status).toBe(404)
    expect(JSON.parse(text)).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: `https://127.0.0.1:${port}/providers/`,
    })
  })

  it('does not share its data folder: a second one is refused without disturbing the first', async () => {
    const first = await start()
    expect(await failureOf(start())).toMatchObject({ code: 'CONFIGURATION' })
    expect((await ask(first.port, '/readyz')).status).toBe(200)
  })

  it('does not share its state folder, even in the data folder of another one', async () => {
    const settings = { dataDir: './other', stateDir: './data/state', admin: 'off' }
    const first = await start({ admin: 'off' })
    expect(await failureOf(start(settings))).toMatchObject({
      ...{ code: 'CONFIGURATION', fields: { key: 'stateDir' } },
      message: expect.stringContaining(join(folder, 'data', 'lock')),
    })
    await first.close(0)
    await start(settings)
    expect(await failureOf(start({ admin: 'off' }))).toMatchObject({
      code: 'CONFIGURATION',
      fields: { key: 'dataDir' },
    })
  })
})

describe('a server that cannot start', () => {
  const certificate = { certFile: './missing.pem', keyFile: './missing.pem' }
  it.each([
    ['its port is taken', async () => ({ listen: { port: await takenPort() } })],
    ['its certificate cannot be read', async () => ({ listen: { tls: certificate } })],
    ['an authority cannot be read', async () => ({ mode: 'online', upstream: { caFile: './missing.pem' } })],
  ])('because %s says so, and frees its folder for the next one', async (_, settings) => {
    expect(await failureOf(start(await settings()))).toMatchObject({ code: 'CONFIGURATION' })
    expect((await ask((await start()).port, '/readyz')).status).toBe(200)
  })

  async function takenPort(): Promise<number> {
    const other = createServer().listen(0, '127.0.0.1')
    await once(other, 'listening')
    stack.defer(() => void other.close())
    return (other.address() as AddressInfo).port
  }
})

describe('closing', () => {
  it('can be done twice, ends everything, and frees the folder for the next one', async () => {
    const server = await start({ listen: { port: await freePort() } })
    const closing = server.close(1_000)
    expect(server.close(1_000)).toBe(closing)
    await closing
    expect(await failureOf(ask(server.port, '/readyz'))).toMatchObject({ code: 'ECONNREFUSED' })
    await start()
  })

  it('does not wait for idle connections', async () => {
    const server = await start()
    const agent = new Agent({ keepAlive: true })
    stack.defer(() => agent.destroy())
    await ask(server.port, '/readyz', agent)
    const closed = vi.fn()
    void server.close(3_600_000).then(closed)
    await expect.poll(() => closed).toHaveBeenCalled()
  })
})
