import { X509Certificate } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { encodeLikePowerShell } from '../fixtures/powershell-text.ts'
import { startForwardProxy } from '../fixtures/proxy-fixture.ts'
import { type CommandResult, runCommand } from '../fixtures/run-command.ts'
import { getTestToken, startTwoTeamsOrigin, twoTeamsConfig } from '../server/access/two-teams.ts'

/** Only the proxy can reach this name. */
const NAME = 'mirror.invalid'
const TOKEN = getTestToken('red')
const opened = new AsyncDisposableStack()
let mirror: TestMirror

beforeAll(async () => {
  const origin = opened.use(await startTwoTeamsOrigin(['1.0.0']))
  const listen = { port: 0, tls: { auto: true, names: [NAME] } }
  const admin = { listen: { port: 0 }, token: TOKEN }
  mirror = opened.use(await startMirror({ origin, config: { ...twoTeamsConfig(), listen, admin } }))
})
afterAll(() => opened.disposeAsync())

type Env = Record<string, string>
interface Family {
  readonly name: string
  readonly listener: 'url' | 'adminUrl'
  readonly run: (files: { ca: string; token: string }, env: Env) => Promise<CommandResult>
  /** What it prints once the mirror has accepted the token. */
  readonly success: string
}

const url = `https://${NAME}/`
const FAMILIES: readonly Family[] = [
  {
    name: "the client's commands",
    listener: 'url',
    run: ({ ca, token }, env) =>
      runCommand(['client-config', '--mirror', url, '--ca-file', ca], { ...env, TERRAMIRROR_TOKEN_FILE: token }),
    success: `${url}providers/`,
  },
  {
    name: "the operator's commands",
    listener: 'adminUrl',
    run: ({ ca, token }, env) => runCommand(['origins', '--server', url, '--ca-file', ca, '--token-file', token], env),
    success: 'ORIGIN',
  },
  {
    name: 'doctor',
    listener: 'url',
    run: ({ ca, token }, env) =>
      runCommand(['doctor', '--offline', '--base-url', url, '--token-file', token], { ...env, SSL_CERT_FILE: ca }),
    success: `${url} accepts it`,
  },
]

interface Setup {
  readonly ca?: (pem: string) => string | Buffer
  readonly token?: string | Buffer
  readonly env?: (proxy: string) => Env
}

describe.each(FAMILIES)('the mirror connection of $name', ({ name, listener, run, success }) => {
  async function connect({ ca = String, token = TOKEN, env = (proxy) => ({ HTTPS_PROXY: `http://${proxy}` }) }: Setup) {
    await using proxy = await startForwardProxy(Number(new URL(mirror[listener]).port))
    const files = { ca: join(mirror.directory, 'given-ca'), token: join(mirror.directory, 'given-token') }
    await writeFile(files.ca, ca(mirror.caPem))
    await writeFile(files.token, token)
    const none = { HTTPS_PROXY: '', https_proxy: '', NO_PROXY: '', no_proxy: '' }
    const { stdout, stderr } = await run(files, { ...none, ...env(`127.0.0.1:${proxy.port}`) })
    return { output: stdout + stderr, proxy }
  }

  test.each<[string, Setup]>([
    ['a CA file with a BOM, a comment and CRLF', { ca: (pem) => `\ufeff# Ours\n${pem}`.replaceAll('\n', '\r\n') }],
    ['a token file with a BOM and CRLF', { token: `\ufeff${TOKEN}\r\n` }],
    ['https_proxy without a scheme', { env: (proxy) => ({ https_proxy: proxy }) }],
    ['NO_PROXY for other hosts', { env: (proxy) => ({ HTTPS_PROXY: proxy, NO_PROXY: 'other.invalid, 10.0.0.0/8' }) }],
  ])('connects to the mirror with %s', async (_form, setup) => {
    expect((await connect(setup)).output).toContain(success)
  })

  // Doctor trusts what Terraform trusts, and Terraform reads only PEM.
  if (name !== 'doctor') {
    test('accepts a CA file in DER format', async () => {
      expect((await connect({ ca: (pem) => new X509Certificate(pem).raw })).output).toContain(success)
    })
  }

  test('authenticates to the proxy with the credentials in HTTPS_PROXY', async () => {
    const { output, proxy } = await connect({ env: (address) => ({ HTTPS_PROXY: `http://ada:p%40ss@${address}` }) })
    expect(output).toContain(success)
    expect(new Set(proxy.authorizations)).toEqual(new Set([`Basic ${btoa('ada:p@ss')}`]))
  })

  test('bypasses the proxy for a domain in no_proxy', async () => {
    const { output, proxy } = await connect({ env: (address) => ({ HTTPS_PROXY: address, no_proxy: '.invalid' }) })
    expect(output).toMatch(/ENOTFOUND|EAI_AGAIN/)
    expect(proxy.requests).toEqual([])
  })

  test('accepts a token file from Windows PowerShell', async () => {
    expect((await connect({ token: encodeLikePowerShell(`${TOKEN}\n`) })).output).toContain(success)
  })
})
