import { once } from 'node:events'
import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { type AddressInfo, connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startNginx } from '../bench/nginx.ts'
import { readAdminToken, requestAdmin } from '../fixtures/admin-client.ts'
import { freePort } from '../fixtures/free-port.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, networkMirrorConfig, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { hasPrograms } from '../prerequisites.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

/** Passes connections on to a port of the mirror. To nginx, a cut looks like a mirror that was killed. */
async function startRelay(target: string) {
  const relay = { address: '', cutAfterBytes: Number.POSITIVE_INFINITY, requestLines: [] as string[] }
  const server = createServer((client) => {
    const upstream = connect(Number(new URL(target).port), '127.0.0.1')
    let left = relay.cutAfterBytes
    client.once('data', (head) => relay.requestLines.push(String(head).split('\r\n', 1).join()))
    client.on('error', () => undefined).on('close', () => upstream.destroy())
    upstream.on('error', () => undefined).on('close', () => client.end())
    client.pipe(upstream).on('data', (chunk: Buffer) => {
      client.write(chunk.subarray(0, Math.max(left, 0)))
      left -= chunk.length
      if (left <= 0) upstream.destroy()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  relay.address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  return Object.assign(relay, { [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() })
}

describe.runIf(hasPrograms('nginx', 'curl'))('the nginx blocks in docs/operations.md', () => {
  const opened = new AsyncDisposableStack()
  let mirror: TestMirror
  let machine: SimulatedUserMachine
  let relays: Record<'clients' | 'admin', Awaited<ReturnType<typeof startRelay>>>
  let url: string
  let caPem: string

  beforeAll(async () => {
    const port = await freePort()
    url = `https://localhost:${port}/`
    const origin = opened.use(await startOrigin())
    for (const version of ['1.0.0', '2.0.0']) await origin.publish({ provider: 'acme/widget', version })
    const listen = { port: await freePort(), tls: 'off', trustedProxies: ['127.0.0.1'] }
    const config = { listen, publicUrl: `${url}terraform/`, defaultOrigin: REGISTRY_HOST }
    mirror = opened.use(await startMirror({ origin, config }))
    const direct = `http://127.0.0.1:${listen.port}`
    await (await fetch(direct + mirror.archivePath('acme/widget', '1.0.0', CURRENT_PLATFORM))).bytes()
    relays = { clients: opened.use(await startRelay(direct)), admin: opened.use(await startRelay(mirror.adminUrl)) }

    const { path: directory } = opened.use(await mkdtempDisposable(join(tmpdir(), 'nginx-')))
    const ca = await createTestCa()
    const { cert, key } = await ca.issue(['localhost'])
    caPem = ca.caPem
    const certificate = {
      caFile: join(directory, 'ca.pem'),
      certFile: join(directory, 'cert.pem'),
      keyFile: join(directory, 'key.pem'),
    }
    await writeFile(certificate.caFile, caPem)
    await writeFile(certificate.certFile, cert)
    await writeFile(certificate.keyFile, key)
    const locations = readDocsCodeBlocks('operations.md', 'nginx')
      .join('')
      .replace('127.0.0.1:8443', relays.clients.address)
      .replace('127.0.0.1:8444', relays.admin.address)
    const http = `server { listen 127.0.0.1:${port} ssl;\n${locations}}`
    opened.use(await startNginx({ directory, certificate, http, port }))

    machine = await SimulatedUserMachine.create(directory, {
      ADMIN: `${url}terraform-admin/admin/api/v1`,
      SERVER: `${url}terraform-admin/`,
      CURL_CA_BUNDLE: certificate.caFile,
      TERRAMIRROR_CA_FILE: certificate.caFile,
      TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror),
    })
  })
  afterAll(() => opened.disposeAsync())

  const ADMIN_FUNCTION = 'admin() { curl -sS --header "Authorization: Bearer $TERRAMIRROR_ADMIN_TOKEN" "$@"; }\n'
  /** The caller is not the trusted proxy, and claims another address. */
  const OTHER_CALLER = '--ipv4 --interface 127.0.0.7 --header "X-Forwarded-For: 127.9.9.9"'

  test.skipIf(terraformAvailable() === undefined)('a client installs an uncached provider over HTTP/1.1', async () => {
    const cliConfig = networkMirrorConfig(`${url}terraform/providers/`)
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig, caPem })
    const { code, output } = await terraform.run(['init'])
    expect(code, output).toBe(0)
    expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/2.0.0/${CURRENT_PLATFORM}`])
    expect(new Set(relays.clients.requestLines.map((line) => line.split(' ')[2]))).toEqual(new Set(['HTTP/1.1']))
  })

  test('service discovery leads below the prefix', async () => {
    const services = JSON.parse(await machine.run(`curl -fsSL ${url}.well-known/terraform.json`))
    expect(services['providers.v1']).toBe(`${url}terraform/v1/providers/${REGISTRY_HOST}/`)
  })

  test("the request log and the audit log have the caller's real address", async () => {
    await machine.run(`curl -fsS ${OTHER_CALLER} ${url}terraform/providers/${REGISTRY_HOST}/acme/widget/index.json`)
    await expect.poll(() => mirror.logText).toContain('"127.0.0.7"')
    const pin = `--request PUT "$ADMIN/pins/release" --json '{ "items": ["${REGISTRY_HOST}/acme/widget"] }'`
    await machine.run(`${ADMIN_FUNCTION}admin --fail ${OTHER_CALLER} ${pin}`)
    expect((await requestAdmin(mirror, '/audit?target=release')).text).toContain('"127.0.0.7"')
  })

  test("an export can be imported again, even if it exceeds nginx's default size limit", async () => {
    await machine.run(`
      terramirror export whole.tar --server $SERVER
      truncate --size 2M whole.tar
      terramirror import whole.tar --server $SERVER`)
    expect((await requestAdmin(mirror, '/audit?action=import')).json.items[0]).toMatchObject({ result: 'done' })
  })

  test('if the mirror stops during an export, the command and curl fail, and the previous file stays', async () => {
    const recipe = readDocsCodeBlocks('admin-api.md', 'sh')
      .flatMap((block) => block.split('\n'))
      .find((line) => line.includes('/export?'))
      ?.replace('registry.terraform.io/hashicorp/', `${REGISTRY_HOST}/`)
    await machine.write('mirror.tar', 'last week')
    relays.admin.cutAfterBytes = 2_000
    const output = await machine.run(`${ADMIN_FUNCTION}
      terramirror export mirror.tar --server $SERVER || echo "command: $?"
      ${recipe} || echo "curl: $?"`)
    relays.admin.cutAfterBytes = Number.POSITIVE_INFINITY
    expect(output).toMatch(/^command: 1\ncurl: (?:18|56)\n/)
    expect(await readFile(join(machine.home, 'mirror.tar'), 'utf8')).toBe('last week')
  })
})
