import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { createRenewedIntermediateCa } from '../../fixtures/tls-fixture.ts'
import { BASE_ENV } from '../../programs.ts'
import { writeFileTree } from '../../server/in-house/in-house-fixture.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import { startRecordingServer } from '../../server/upstream/origin-fixture.ts'

const source = (path: string) => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url))
const IMPORTS = `
  import { listDefaultRootCas, readCaFile } from ${source('base/net/ca-certificates.ts')}
  import { prepareGitFetchEnvironment } from ${source('server/upstream/git/git-environment.ts')}
  import { createTlsTrustStore } from ${source('server/upstream/http/tls-trust-store.ts')}
  const serverTrust = (...ca) => ({ secureContext: createTlsTrustStore(ca, new Map()).find('localhost:443') })
  const gitTrust = async (ca, hosts) => {
    const [directory, proxy] = [fs.mkdtempSync('fetch-'), { credentials: 'a:b', port: 1 }]
    await prepareGitFetchEnvironment({ directory, proxy, ca, credentials: new Map(hosts) })
    return { ca: fs.readFileSync(directory + '/ca.pem') }
  }`

const { rootPem, expiredPem, renewed } = await createRenewedIntermediateCa()

/** Connects from a new process, which has `pem` in `ca.pem`. `options` is the code for its TLS options. */
async function connectWith(pem: string, options: string, env = {}): Promise<string> {
  await using server = await startRecordingServer((_, response) => response.end(), { authority: renewed })
  await using directory = await createTempDirectory()
  await writeFileTree(directory.path, { 'ca.pem': pem })
  const script = `${IMPORTS}
    const socket = tls.connect({ host: '127.0.0.1', port: ${server.port}, allowPartialTrustChain: true, ...(${options}) })
    socket.on('error', ({ code }) => console.log(code)).on('secureConnect', () => console.log('trusted') ?? socket.end())`
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], {
    cwd: directory.path,
    env: { ...BASE_ENV, ...env },
  })
  return stdout.trim()
}

describe.runIf(process.platform === 'linux').each([
  ["the server's machine", 'serverTrust()', { SSL_CERT_FILE: 'ca.pem' }],
  ["a command's machine", '{ ca: listDefaultRootCas() }', { SSL_CERT_FILE: 'ca.pem' }],
  ['caFile', "serverTrust(fs.readFileSync('ca.pem', 'utf8'))", {}],
  ['caFile for git', "await gitTrust([fs.readFileSync('ca.pem', 'utf8')])", {}],
  ["a git host's caFile", "await gitTrust([], [['localhost', { ca: fs.readFileSync('ca.pem', 'utf8') }]])", {}],
  ['--ca-file', "{ ca: (await readCaFile('ca.pem', String)).map(String) }", {}],
])('an expired intermediate CA that %s has', (_, options, env) => {
  test('does not hide its renewal', async () => {
    expect(await connectWith(`${rootPem}\n${expiredPem}`, options, env)).toBe('trusted')
  })

  test('is not trusted by itself', async () => {
    expect(await connectWith(expiredPem, options, env)).toMatch(/^CERT_HAS_EXPIRED|^UNABLE_TO_GET_ISSUER/)
  })
})

test.runIf(process.platform === 'linux')('a CA of the machine that expires needs no restart', async () => {
  const options = '(Date.now = () => 0, serverTrust(), Date.now = () => +new Date(), serverTrust())'
  expect(await connectWith(`${rootPem}\n${expiredPem}`, options, { SSL_CERT_FILE: 'ca.pem' })).toBe('trusted')
})
