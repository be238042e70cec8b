import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { brotliCompressSync, gzipSync } from 'node:zlib'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { examine } from '../../src/doctor/examination.ts'
import { freePort } from '../fixtures/free-port.ts'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { startTlsFront } from '../fixtures/tls-front.ts'
import { type OddFront, type PassedAnswer, startOddFront } from './odd-front.ts'
import { Findings } from './patient.ts'

const HOST = 'registry.example.test'

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [HOST] })
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', archiveBytes: 100_000 })
  const config = {
    listen: { port: await freePort(), tls: 'off' },
    admin: 'off',
    archives: { maxSize: '100MB' },
    defaultOrigin: HOST,
  }
  mirror = await startMirror({ origin, config })
  expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status).toBe(200)
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

async function examineBehind(front: Pick<OddFront, 'caPem'>, baseUrl: string): Promise<Findings> {
  const roots = join(mirror.folder, 'front-ca.pem')
  await writeFile(roots, front.caPem)
  const file = join(mirror.folder, 'config.yaml')
  const usual = { file, set: [], cwd: mirror.folder, env: { SSL_CERT_FILE: roots }, isOffline: true, providers: [] }
  return new Findings(await examine({ ...usual, baseUrl: new URL(baseUrl) }))
}

async function examineAltered(alter: (answer: PassedAnswer) => void): Promise<Findings> {
  await using front = await startOddFront(mirror.url, alter)
  return await examineBehind(front, front.url)
}

const setBody = (answer: PassedAnswer, body: Buffer, headers: Record<string, string> = {}) => {
  answer.body = body
  answer.headers = { ...answer.headers, 'content-length': String(body.length), ...headers }
}
const isDocument = ({ path }: PassedAnswer) => /\/providers\/.*\.json$/.test(path)
const isArchive = ({ path }: PassedAnswer) => path.endsWith('.zip')

test('a front that leaves all alone', async () => {
  expect((await examineAltered(() => undefined)).complaints).toEqual([])
})

test('a front that compresses documents with gzip, which clients ask for', async () => {
  const findings = await examineAltered((answer) => {
    if (isDocument(answer)) setBody(answer, gzipSync(answer.body), { 'content-encoding': 'gzip' })
  })
  expect(findings.complaints).toEqual([])
})

test('a front with a path before the mirror, that cuts it off', async () => {
  await using front = await startTlsFront({ prefix: '/mirrors/tf', target: mirror.url, redirectDiscovery: true })
  expect((await examineBehind(front, front.url)).complaints).toEqual([])
})

const broken: readonly [string, (answer: PassedAnswer) => void, RegExp][] = [
  [
    'gives documents another media type',
    (answer) => {
      if (isDocument(answer)) answer.headers = { ...answer.headers, 'content-type': 'text/plain' }
    },
    /problem base URL: documents: .*media type text\/plain; clients accept only application\/json.*forward Content-Type unchanged/,
  ],
  [
    'compresses documents with brotli',
    (answer) => {
      if (isDocument(answer)) setBody(answer, brotliCompressSync(answer.body), { 'content-encoding': 'br' })
    },
    /problem base URL: documents: .*compressed as br.*Turn off this compression/,
  ],
  [
    'makes links absolute',
    (answer) => {
      if (!answer.path.endsWith('/1.0.0.json')) return
      setBody(answer, Buffer.from(answer.body.toString().replaceAll('"url":"', '"url":"https://cdn.example.test/')))
    },
    /problem base URL: documents: .*leads to https:\/\/cdn\.example\.test\/.*writes relative links only.*rewriting of bodies/,
  ],
  [
    'compresses archives',
    (answer) => {
      if (isArchive(answer)) setBody(answer, gzipSync(answer.body), { 'content-encoding': 'gzip' })
    },
    /problem base URL: archives: archives are compressed a second time \(gzip\).*Turn off compression/,
  ],
  [
    'takes the length of archives away',
    (answer) => {
      if (!isArchive(answer)) return
      const { 'content-length': _, ...headers } = answer.headers
      answer.headers = { ...headers, 'transfer-encoding': 'chunked' }
    },
    /problem base URL: archives: .*have no Content-Length.*chunking/,
  ],
  [
    'answers ranges with the whole',
    (answer) => {
      if (isArchive(answer) && answer.status === 206) answer.status = 200
    },
    /warning base URL: archives: a range .* status 200.*forward the Range header/,
  ],
  [
    'redirects archives',
    (answer) => {
      if (!isArchive(answer)) return
      answer.status = 302
      answer.headers = { location: 'https://cdn.example.test/x.zip?signature=hunter2' }
    },
    /problem base URL: archives: .*redirects to https:\/\/cdn\.example\.test\/x\.zip; the mirror never redirects/,
  ],
  [
    'shows a page to sign in',
    (answer) => {
      answer.headers = { 'content-type': 'text/html' }
      answer.body = Buffer.from('<html>')
    },
    /problem base URL: .*healthz returned status 200 \(text\/html\), which did not come from this mirror/,
  ],
  [
    'wants credentials',
    (answer) => {
      answer.status = 401
    },
    /problem base URL: .*returns 401: a proxy in front of the mirror requires credentials/,
  ],
]
test.each(broken)('a front that %s', async (_, alter, expected) => {
  const findings = await examineAltered(alter)
  expect(findings.complaints.join('\n')).toMatch(expected)
  expect(findings.lines.join()).not.toContain('hunter2')
})

test('a gateway that publishes only the paths of clients gets no complaint', async () => {
  const findings = await examineAltered((answer) => {
    if (answer.path === '/healthz') Object.assign(answer, { status: 404, headers: {}, body: Buffer.of() })
  })
  expect(findings.complaints).toEqual([])
  expect(findings.about('ok base URL: archives')).toContain('arrive unchanged')
})

test('a front that does not cut its path off', async () => {
  await using front = await startOddFront(mirror.url, () => undefined)
  const findings = await examineBehind(front, `${front.url}mirrors/tf/`)
  expect(findings.about('problem base URL')).toMatch(
    /receives \/mirrors\/tf\/ as part of each path.*remove \/mirrors\/tf\/ before/,
  )
})

test('no way to service discovery at the root of the host', async () => {
  await using front = await startTlsFront({ prefix: '/mirrors/tf', target: mirror.url })
  const findings = await examineBehind(front, front.url)
  expect(findings.about('warning base URL: service discovery')).toMatch(
    /returns 404.*Configure the proxy to redirect it/,
  )
})

test('plain http at an https address', async () => {
  const findings = await examineBehind({ caPem: origin.caPem }, mirror.url.replace('http:', 'https:'))
  expect(findings.about('problem base URL')).toMatch(/speaks plain http.*TLS proxy/)
})

test('plain http in the address', async () => {
  const findings = await examineBehind({ caPem: origin.caPem }, mirror.url)
  expect(findings.about('problem base URL')).toMatch(/is plain http, which clients reject.*https address/)
})
