import { execFileSync, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createWorkspace, terraformAvailable } from '../../../fixtures/terraform-cli.ts'
import { requires, runsAsRoot } from '../../../prerequisites.ts'
import { extractCodeBlocks } from '../../ui/page-text.ts'

const BROWSER = { accept: 'text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8' }
const CLIENTS: Record<string, string>[] = [
  {},
  { accept: '*/*' },
  { accept: 'application/json' },
  { accept: 'application/json, text/html;q=0.5' },
]
const PAGE = 'text/html; charset=utf-8'
const SYSTEM_ROOTS = '/etc/ssl/certs/ca-certificates.crt'

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: 'acme/widget', version: '1.0.0', platforms: ['linux_amd64', 'darwin_arm64'] })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror?.[Symbol.asyncDispose]()
  await origin?.[Symbol.asyncDispose]()
})

async function page(path = '/', headers: Record<string, string> = BROWSER): Promise<string> {
  return (await mirror.request(path, { headers })).body.toString()
}

describe('the page at /', () => {
  test('the setup page is served for any Accept header, with the requested URL in its examples', async () => {
    for (const headers of [BROWSER, ...CLIENTS]) {
      const response = await mirror.request('/', { headers })
      expect(response.status).toBe(200)
      expect(response.headers['content-type']).toBe(PAGE)
      expect(response.body.toString()).toContain(`url = &quot;${mirror.url}providers/&quot;`)
    }
  })

  test('the setup page has restrictive security headers', async () => {
    const { headers } = await mirror.request('/')
    expect(headers['content-security-policy']).toMatch(/^default-src 'none'; .*frame-ancestors 'none'$/)
    expect(headers).toMatchObject({
      'x-content-type-options': 'nosniff',
      'referrer-policy': 'no-referrer',
      'x-frame-options': 'DENY',
      'cache-control': 'no-store',
    })
  })

  test('HEAD returns the same status and headers as GET for pages and the CA file', async () => {
    for (const path of ['/', '/ca.pem', '/docs/limits.md', '/v1/providers/', '/browse/providers']) {
      const get = () => mirror.request(path, { headers: BROWSER })
      const before = await get()
      const head = await mirror.request(path, { headers: BROWSER, method: 'HEAD' })
      // A page changes once, when the mirror has measured its cache after the start.
      const whole = before.headers['content-length'] === head.headers['content-length'] ? before : await get()
      expect([head.status, head.body.length]).toEqual([whole.status, 0])
      for (const name of ['content-type', 'content-length', 'content-security-policy', 'cache-control', 'vary']) {
        expect(head.headers[name], `${path} ${name}`).toBe(whole.headers[name])
      }
      expect(whole.headers['content-length']).toBe(String(whole.body.length))
    }
  })

  test.each(['evil.example/"><script>', '<b>.example', 'a!b.example', 'user@evil.example', 'x'.repeat(300), '[::1'])(
    'the setup page does not echo the invalid Host header %s',
    async (host) => {
      const response = await mirror.request('/', { headers: { ...BROWSER, host } })
      expect(response.body.toString()).not.toContain(host.slice(0, 200))
      expect(response.body.toString()).not.toContain('evil.example')
    },
  )

  test('the setup page shows the number and size of cached packages', async () => {
    await expect.poll(() => page()).toContain('<span>0 packages cached</span>')
    for (const platform of ['linux_amd64', 'darwin_arm64']) await mirror.archive('acme/widget', '1.0.0', platform)
    expect(await page()).toMatch(/<span>2 packages cached<\/span> <span>[1-9][\d.]* kB<\/span>/)
    await mirror.restart()
    await expect.poll(() => page()).toContain('<span>2 packages cached</span>')
  })
})

describe('a path at which nothing is served', () => {
  const paths = ['/providers/x', '/v1/providers/', '/registry.example.test/acme/widget/index.json', '/x-secret-x']
  test.each(paths)('%s returns 404, as HTML to browsers and as JSON to other clients', async (path) => {
    const shown = await mirror.request(path, { headers: BROWSER })
    expect([shown.status, shown.headers['content-type'], shown.headers.vary]).toEqual([404, PAGE, 'Accept'])
    expect(shown.body.toString()).toContain(`<code>${mirror.url}providers/</code>`)
    expect(shown.body.toString()).not.toContain('x-secret-x')
    for (const headers of CLIENTS) {
      const response = await mirror.request(path, { headers })
      expect([response.status, response.headers['content-type']]).toEqual([404, 'application/json'])
      expect(response.json()).toMatchObject({ code: 'ROUTE_NOT_FOUND', base_url: `${mirror.url}providers/` })
    }
  })

  test("the 404 page distinguishes a protocol's base URL from an unknown path", async () => {
    for (const path of ['/v1/providers/registry.example.test/', '/v1/providers']) {
      expect(await page(path), path).toContain('This path is for clients, not for browsers.')
    }
    expect(await page('/elsewhere')).toContain('Nothing is served at this path.')
  })

  test("the 404 page for a registry request shows the registry's base URL", async () => {
    const html = await page('/v1/providers/acme/widget/versions')
    expect(html).toContain(`<code>${mirror.url}v1/providers/REGISTRY/</code>`)
    expect(html).toContain('where REGISTRY is the host of the source addresses')
    expect(await page('/providers/x')).not.toContain('REGISTRY')
  })

  test('errors of protocol routes are JSON even for browsers', async () => {
    const response = await mirror.request('/providers/elsewhere.example/acme/widget/index.json', { headers: BROWSER })
    expect([response.status, response.json().code]).toEqual([404, 'ORIGIN_NOT_ALLOWED'])
  })
})

describe('/ca.pem', () => {
  test("/ca.pem contains only the mirror's CA certificate, whose fingerprint is on the setup page", async () => {
    const response = await mirror.request('/ca.pem')
    expect([response.status, response.headers['content-type']]).toEqual([200, 'application/x-pem-file'])
    const text = response.body.toString()
    expect(text).toMatch(/^-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]+-----END CERTIFICATE-----\n$/)
    const expected = await readFile(join(mirror.dataDir, 'state', 'tls', 'ca.pem'), 'utf8')
    const { fingerprint256 } = new X509Certificate(text)
    expect(fingerprint256).toBe(new X509Certificate(expected).fingerprint256)
    expect((await page()).replaceAll('<wbr>', '')).toContain(fingerprint256)
  })

  test('/ca.pem returns 404 if the mirror has no CA', async () => {
    await using plain = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
    const response = await plain.request('/ca.pem')
    expect([response.status, response.json().code]).toEqual([404, 'ROUTE_NOT_FOUND'])
    expect((await plain.request('/')).body.toString()).toContain('This address is plain http.')
  })
})

describe('/ca-bundle.pem', () => {
  test("/ca-bundle.pem has the public roots and the mirror's CA, and matches trust/ca-bundle.pem", async () => {
    const response = await mirror.request('/ca-bundle.pem')
    expect([response.status, response.headers['content-type']]).toEqual([200, 'application/x-pem-file'])
    const text = response.body.toString()
    expect(text).toContain(mirror.caPem.trim())
    expect(text.match(/BEGIN CERTIFICATE/g)?.length).toBeGreaterThan(50)
    expect(text).toBe(await readFile(join(mirror.dataDir, 'trust', 'ca-bundle.pem'), 'utf8'))
  })

  test.runIf(runsAsRoot())(
    'other local users can read trust/ca-bundle.pem, but cannot list the data directory',
    async () => {
      await chmod(mirror.directory, 0o755)
      const nobody = { uid: 65_534, gid: 65_534, encoding: 'utf8' } as const
      const file = join(mirror.dataDir, 'trust', 'ca-bundle.pem')
      expect(execFileSync('cat', [file], nobody)).toContain(mirror.caPem.trim())
      expect(spawnSync('ls', [mirror.dataDir], nobody).status).not.toBe(0)
    },
  )

  test('/ca-bundle.pem returns 404 if the mirror has no CA', async () => {
    await using plain = await startMirror({ origin, config: { listen: { port: 0, tls: 'off' } } })
    expect((await plain.request('/ca-bundle.pem')).status).toBe(404)
  })
})

describe('/docs/', () => {
  const manual = new URL('../../../../docs/', import.meta.url)

  test("every manual link in the setup page's footer serves the repository's file, with a matching title", async () => {
    const [, footer = ''] = (await page()).split('<footer>')
    const links = [...footer.matchAll(/href="[^"]*\/(docs\/[^"]+)">([^<]+)</g)]
    expect(links.length).toBeGreaterThan(5)
    for (const [, path = '', title = ''] of links) {
      const response = await mirror.request(`/${path}`)
      expect([response.status, response.headers['content-type']]).toEqual([200, 'text/plain; charset=utf-8'])
      expect(response.body.toString()).toBe(await readFile(new URL(path.slice('docs/'.length), manual), 'utf8'))
      expect(response.body.toString()).toMatch(new RegExp(`^# ${title}\n`))
    }
  })

  test('every file that the linked manual pages refer to is served', async () => {
    const reached = new Set<string>()
    const [, footer = ''] = (await page()).split('<footer>')
    for (const [, path = ''] of footer.matchAll(/href="[^"]*\/(docs\/[^"]+)"/g)) {
      const text = await readFile(new URL(path.slice('docs/'.length), manual), 'utf8')
      for (const [, link = ''] of text.matchAll(/\]\((?!https?:)([^)#]+)/g)) {
        reached.add(new URL(link, `https://mirror/${path}`).pathname)
      }
    }
    expect([...reached]).toEqual(expect.arrayContaining(['/docs/install.md', '/docs/policies.md']))
    for (const path of reached) {
      const { status, body } = await mirror.request(path)
      expect([path, status, body.toString()]).toEqual([path, 200, await readFile(new URL(`..${path}`, manual), 'utf8')])
    }
  })

  test.each([
    ['/docs/README.md', 'README.md'],
    ['/docs/', 'README.md'],
  ])('links to %s lead to %s', async (path, current) => {
    const { status, body } = await mirror.request(path)
    expect([status, body.toString()]).toEqual([200, await readFile(new URL(current, manual), 'utf8')])
  })

  test.each(['package.json', 'nothing.md', 'adr', '..%2fpackage.json', 'limits.md/', 'constructor'])(
    '/docs/%s is not served',
    async (name) => {
      expect((await mirror.request(`/docs/${name}`)).status).toBeOneOf([400, 404])
    },
  )
})

const missing = terraformAvailable() === undefined || !requires(SYSTEM_ROOTS, existsSync(SYSTEM_ROOTS))
describe.skipIf(missing)("the setup page's script with the real terraform", () => {
  test('the CI script on the setup page installs a provider, with the certificate from /ca.pem', async () => {
    const [block] = extractCodeBlocks(await page()).filter(({ caption }) => caption === 'Job script')
    const lines = block?.code.trimEnd().split('\n') ?? []
    expect(lines.pop()).toBe('terraform init')
    const providers = { widget: { source: 'registry.example.test/acme/widget' } }
    const runner = ['bash', '-euc', `unset TF_CLI_CONFIG_FILE\n${lines.join('\n')}\n"$@"`, 'job']
    await using workspace = await createWorkspace({ providers, cliConfig: '', runner })
    await writeFile(join(workspace.dir, 'ca.pem'), (await mirror.request('/ca.pem')).body)
    const run = await workspace.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await workspace.installed()).toEqual([expect.stringContaining('acme/widget/1.0.0/')])
  })
})
