import { execFile } from 'node:child_process'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { createTestCa } from '../../../fixtures/tls-fixture.ts'
import {
  catchMirrorError,
  createTestOriginClient,
  getSharedTestCa,
  metadataRequest,
  startRecordingServer,
  TEST_ORIGIN_HOST,
} from '../origin-fixture.ts'

const url = `https://${TEST_ORIGIN_HOST}/doc`

test('a private CA is untrusted by default, and the error names the host and the caFile setting', async () => {
  await using server = await startRecordingServer((_request, response) => response.end('{}'))
  await using client = await createTestOriginClient(server, { ca: [] })
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(url)))
  expect(error.code).toBe('UPSTREAM_TLS')
  expect(error.message).toContain('certificate')
  expect(error.message).toContain(TEST_ORIGIN_HOST)
  expect(error.message).toContain('caFile')
  expect(String(error.cause)).not.toContain('Node.js')
  expect(client.observed.retried).toEqual([])
})

test("a host's own CA is trusted alongside the other CAs, and only for that host", async () => {
  const publicCa = await createTestCa()
  await using inner = await startRecordingServer((_request, response) => response.end('{}'))
  await using outer = await startRecordingServer((_request, response) => response.end('{}'), { authority: publicCa })
  await using client = await createTestOriginClient(undefined, {
    allowPrivateAddresses: true,
    ca: [publicCa.caPem],
    hosts: new Map([[`localhost:${inner.port}`, { ca: (await getSharedTestCa()).caPem }]]),
  })
  for (const { port } of [inner, outer]) {
    expect((await client.fetchMetadata(metadataRequest(`https://localhost:${port}/`))).status).toBe(200)
  }
  // The CA of one host does not apply to other names of the same server.
  const error = await catchMirrorError(client.fetchMetadata(metadataRequest(`https://127.0.0.1:${inner.port}/`)))
  expect(error.code).toBe('UPSTREAM_TLS')
})

test.each(['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE'])('the CAs in %s are trusted', async (variable) => {
  // Node.js reads the variables once, so this needs a process of its own.
  const publicCa = await createTestCa()
  await using server = await startRecordingServer((_request, response) => response.end('{}'), { authority: publicCa })
  await using directory = await mkdtempDisposable(join(tmpdir(), 'roots-'))
  const pem = join(directory.path, 'public.pem')
  await writeFile(pem, publicCa.caPem)
  const script = `
    const { createTestOriginClient, metadataRequest } = await import(${JSON.stringify(new URL('../origin-fixture.ts', import.meta.url).href)})
    const client = await createTestOriginClient(undefined, { allowPrivateAddresses: true })
    console.log((await client.fetchMetadata(metadataRequest('https://localhost:${server.port}/'))).status)
    await client.close()`
  const child = promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], {
    env: { ...process.env, [variable]: pem },
  })
  expect((await child).stdout.trim()).toBe('200')
})
