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
import { captureRejection } from '../mirror/parts-fixture.ts'
import { createTempDirectory } from '../store/temp-directory.ts'

let stack: AsyncDisposableStack
let directory: string

beforeEach(async () => {
  stack = new AsyncDisposableStack()
  directory = stack.use(await createTempDirectory()).path
})
afterEach(() => stack.disposeAsync())

/** Starts a sealed mirror on plain HTTP. */
async function start(settings: { listen?: object } & Record<string, unknown> = {}): Promise<RunningServer> {
  const { listen, ...rest } = settings
  const file = join(directory, 'config.yaml')
  const admin = { listen: { port: 0 } }
  await writeFile(file, stringify({ mode: 'sealed', admin, ...rest, listen: { port: 0, tls: 'off', ...listen } }))
  const config = await loadConfig({ file, set: [], cwd: directory, env: {} })
  const server = await startServer({ config, version: '0.0.0-test', log: silentLog() })
  stack.defer(() => server.close(0))
  return server
}

async function fetchText(port: number, path: string, agent?: Agent): Promise<{ status: number; text: string }> {
  const [response] = (await once(get({ host: '127.0.0.1', port, path, agent }), 'response')) as [IncomingMessage]
  let text = ''
  for await (const chunk of response) text += chunk
  return { status: response.statusCode ?? 0, text }
}

describe('startServer', () => {
  it('a started server is ready and reports its URL', async () => {
    const server = await start()
    expect(server).toMatchObject({
      url: `http://localhost:${server.port}/`,
      caFile: undefined,
    })
    expect(await fetchText(server.port, '/readyz')).toEqual({ status: 200, text: '{"status":"ready"}' })
  })

  it('the server uses publicUrl in its own URL, error responses and the setup page', async () => {
    const publicUrl = 'https://mirror.example.com/behind/'
    const server = await start({ publicUrl })
    expect(server.url).toBe(publicUrl)
    expect(JSON.parse((await fetchText(server.port, '/nothing')).text)).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: 'https://mirror.example.com/behind/providers/',
    })
    const { text } = await fetchText(server.port, '/')
    expect(text).toContain('url = &quot;https://mirror.example.com/behind/providers/&quot;')
    expect(text).not.toContain(`127.0.0.1:${server.port}`)
  })

  it('a request without the /providers/ base path gets a 404 with the correct base URL', async () => {
    const { port } = await start()
    const { status, text } = await fetchText(port, '/registry.terraform.io/hashicorp/aws/index.json')
    expect(status).toBe(404)
    expect(JSON.parse(text)).toMatchObject({
      code: 'ROUTE_NOT_FOUND',
      base_url: `https://127.0.0.1:${port}/providers/`,
    })
  })

  it.each(['index.json', '1.0.0.json'])(
    'a request for %s with a doubled base path gets a 404 with the correct base URL',
    async (file) => {
      const { port } = await start()
      const { status, text } = await fetchText(port, `/providers/providers/registry.terraform.io/hashicorp/aws/${file}`)
      expect(status).toBe(404)
      expect(JSON.parse(text)).toMatchObject({
        code: 'ROUTE_NOT_FOUND',
        base_url: `https://127.0.0.1:${port}/providers/`,
      })
    },
  )

  it('a second server on the same data directory fails to start, without disturbing the first', async () => {
    const first = await start()
    expect(await captureRejection(start())).toMatchObject({ code: 'CONFIGURATION' })
    expect((await fetchText(first.port, '/readyz')).status).toBe(200)
  })

  it("two servers cannot share a state directory, even inside one server's data directory", async () => {
    const settings = { dataDir: './other', stateDir: './data/state', admin: 'off' }
    const first = await start({ admin: 'off' })
    expect(await captureRejection(start(settings))).toMatchObject({
      code: 'CONFIGURATION',
      fields: { key: 'stateDir' },
      message: expect.stringContaining(join(directory, 'data', 'lock')),
    })
    await first.close(0)
    await start(settings)
    expect(await captureRejection(start({ admin: 'off' }))).toMatchObject({
      code: 'CONFIGURATION',
      fields: { key: 'dataDir' },
    })
  })
})

describe('startup failures', () => {
  const certificate = { certFile: './missing.pem', keyFile: './missing.pem' }
  it.each([
    ['its port is taken', async () => ({ listen: { port: await takenPort() } })],
    ['its certificate cannot be read', async () => ({ listen: { tls: certificate } })],
    ['a CA file cannot be read', async () => ({ mode: 'online', upstream: { caFile: './missing.pem' } })],
  ])('a server fails to start if %s, and releases its data directory', async (_, settings) => {
    expect(await captureRejection(start(await settings()))).toMatchObject({ code: 'CONFIGURATION' })
    expect((await fetchText((await start()).port, '/readyz')).status).toBe(200)
  })

  async function takenPort(): Promise<number> {
    const other = createServer().listen(0, '127.0.0.1')
    await once(other, 'listening')
    stack.defer(() => void other.close())
    return (other.address() as AddressInfo).port
  }
})

describe('server shutdown', () => {
  it('closing the server is idempotent, stops listening, and releases the data directory', async () => {
    const server = await start({ listen: { port: await freePort() } })
    const closing = server.close(1_000)
    expect(server.close(1_000)).toBe(closing)
    await closing
    expect(await captureRejection(fetchText(server.port, '/readyz'))).toMatchObject({ code: 'ECONNREFUSED' })
    await start()
  })

  it('shutdown does not wait for idle connections', async () => {
    const server = await start()
    const agent = new Agent({ keepAlive: true })
    stack.defer(() => agent.destroy())
    await fetchText(server.port, '/readyz', agent)
    const closed = vi.fn()
    void server.close(3_600_000).then(closed)
    await expect.poll(() => closed).toHaveBeenCalled()
  })
})
