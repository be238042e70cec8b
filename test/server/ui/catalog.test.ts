import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { SHARED_REGISTRY_HOST, twoTeamsConfig, withTestToken } from '../access/two-teams.ts'
import { fetchHtmlPage, XSS_PAYLOAD } from './visit.ts'

const PUBLIC = 'registry.terraform.io'
const LINUX = 'linux_amd64'
const WIDGET = `/browse/providers/${SHARED_REGISTRY_HOST}/acme/widget`
const ALL = { page: { catalog: 'all' } }
const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [SHARED_REGISTRY_HOST, PUBLIC] }))
  const key = await createOriginSigningKey({ userId: `Acme ${XSS_PAYLOAD}` })
  for (const version of ['1.0.0', '1.1.0', '2.0.0'])
    await origin.publish({ provider: 'acme/widget', version, key, platforms: [LINUX, 'darwin_arm64'] })
  for (const provider of ['red/secret', `${PUBLIC}/acme/open`])
    await origin.publish({ provider, version: '1.0.0', platforms: [LINUX] })
  const readme = `# Network\n\n${XSS_PAYLOAD}\n\n[click](javascript:alert(1))`
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', {
    'main.tf': 'variable "cidr" {}\nvariable "tags" { default = {} }\nvariable "a\\nb" {}',
    'README.md': readme,
    'sub/README.md': 'wrong',
  })
  mirror = opened.use(await startMirror({ origin, config: ALL }))
  for (const version of ['1.0.0', '1.1.0']) await mirror.archive('acme/widget', version, LINUX)
  for (const provider of ['red/secret', `${PUBLIC}/acme/open`]) await mirror.archive(provider, '1.0.0', LINUX)
  await fetchModuleFiles(mirror, 'acme/net/aws', '1.0.0')
}, 120_000)
afterAll(() => opened.disposeAsync())

describe('the catalog', () => {
  test('lists the last used provider first, and contacts no origin', async () => {
    origin.reset()
    expect((await fetchHtmlPage(mirror, '/browse/providers')).text).toMatch(
      /acme\/open.*red\/secret.*acme\/widget .* 1.1.0 2 versions linux_amd64 Acme/,
    )
    await fetchHtmlPage(mirror, WIDGET)
    expect(origin.requests).toEqual([])
  })

  test.each([
    ['WIDGET 1.1 linux', 'acme/widget'],
    ['terraform-provider-widget', 'acme/widget'],
    ['widget darwin', 'No cached provider matches'],
    ['terraform', 'No cached provider matches'],
    ['acme/wigdet', 'Did you mean acme/widget'],
  ])('a search for "%s" shows "%s"', async (q, expected) => {
    const { text } = await fetchHtmlPage(mirror, `/browse/providers?${new URLSearchParams({ q })}`)
    expect(text).toContain(expected)
    expect(text).not.toContain('red/secret')
  })

  test.each([
    ['acme/net/aws//modules/endpoints', true],
    [`${SHARED_REGISTRY_HOST}/acme/net/aws//modules/endpoints 1.0`, true],
    ['terraform-aws-net', true],
    ['https://github.com/acme/terraform-aws-net.git?ref=v1.0.0', true],
    ['other/terraform-aws-net', false],
    ['terraform-google-net', false],
    ['terraform', false],
  ])('a search for the module source or repository name "%s" finds the module: %s', async (q, isFound) => {
    const { text } = await fetchHtmlPage(mirror, `/browse/modules?${new URLSearchParams({ q })}`)
    expect(text.includes('1 module, last used first')).toBe(isFound)
  })

  test('shows which platforms of a version are cached, available, or neither', async () => {
    const { text } = await fetchHtmlPage(mirror, WIDGET)
    expect(text).toContain('2 of 3 versions')
    expect(text).toContain('version = &quot;~&gt; 1.1&quot;')
    expect(text).toMatch(/1\.1\.0 \w+ \d+, \d+ \d+ B Cached Not available Available Not available/)
    expect(text).not.toContain('2.0.0')
    expect((await fetchHtmlPage(mirror, `${WIDGET}?all=1`)).text).toContain('2.0.0')
    expect((await fetchHtmlPage(mirror, `${WIDGET}?version=1.0.0`)).text).toContain('version = &quot;1.0.0&quot;')
  })

  test.each([
    ['/providers/', 'browse/providers'],
    [`/providers/${SHARED_REGISTRY_HOST}/acme/widget/`, WIDGET.slice(1)],
  ])('redirects a browser from %s to the catalog, but gives other clients ROUTE_NOT_FOUND', async (path, target) => {
    expect((await fetchHtmlPage(mirror, path)).headers.location).toBe(mirror.url + target)
    expect((await mirror.request(path)).json().code).toBe('ROUTE_NOT_FOUND')
  })

  test("a module's page starts with its README, and its snippet names the required inputs", async () => {
    const { html, text } = await fetchHtmlPage(mirror, `/browse/modules/${SHARED_REGISTRY_HOST}/acme/net/aws`)
    const sections = ['readme', 'inputs', 'outputs', 'dependencies', 'versions']
    expect(html.match(new RegExp(`(?<= id=")(?:${sections.join('|')})(?=")`, 'g'))).toEqual(sections)
    for (const id of sections.slice(1)) expect(html).toContain(`href="#${id}"`)
    expect(text).toMatch(/version = \S+ \S+ # Required inputs: # cidr = \}/)
  })

  test('serves 40 concurrent views of a module page', async () => {
    const views = Array.from({ length: 40 }, () =>
      fetchHtmlPage(mirror, `/browse/modules/${SHARED_REGISTRY_HOST}/acme/net/aws`),
    )
    expect(new Set((await Promise.all(views)).map(({ status }) => status))).toEqual(new Set([200]))
  })

  test.each([
    '/browse/providers',
    `/browse/providers?${new URLSearchParams({ q: `">${XSS_PAYLOAD}`, origin: XSS_PAYLOAD })}`,
    WIDGET,
    `/browse/modules/${SHARED_REGISTRY_HOST}/acme/net/aws`,
  ])('escapes injected HTML at %s', async (path) => {
    const { html } = await fetchHtmlPage(mirror, path)
    expect(html).toContain('&lt;script&gt;alert(1)')
    expect(html).not.toMatch(/<img|<script>alert|href="javascript/)
  })

  test.each([
    '/browse/x',
    '/browse/providers/a',
    `/browse/modules/${SHARED_REGISTRY_HOST}/acme/widget`,
    '/browse/repositories/a/b',
    '/browse/providers/a/b/%C3',
  ])('responds with 400 or 404 to the invalid catalog path %s', async (path) =>
    expect((await fetchHtmlPage(mirror, path)).status).toBeOneOf([400, 404]),
  )
})

describe('the manual', () => {
  test('the manual has no broken links to pages or headings', async () => {
    const pages = new Map<string, string>()
    const links = new Set(['/docs/', '/README.md'])
    for (const link of links) {
      const [path = '', id] = link.split('#')
      if (!pages.has(path)) {
        const { status, html } = await fetchHtmlPage(mirror, path)
        expect(status, link).toBeOneOf([200, 302])
        pages.set(path, html)
        for (const [, href = ''] of html.matchAll(/(?:href|src)="(?!https?:|data:|mailto:|[./]*browse)([^"]+)"/g))
          links.add(new URL(href, `https://mirror${path}`).href.slice('https://mirror'.length))
      }
      if (id !== undefined) expect.soft(pages.get(path)?.includes(`id="${id}"`), link).toBe(true)
    }
    expect([...pages.keys()]).toEqual(
      expect.arrayContaining(['/CONTRIBUTING.md', '/docs/high-availability.md', '/docs/images/page-desktop.png']),
    )
  }, 120_000)

  test('the manual index shows the table of contents, and its links work behind a path prefix', async () => {
    const [index, contents] = await Promise.all([
      fetchHtmlPage(mirror, '/docs/'),
      fetchHtmlPage(mirror, '/docs/README.md'),
    ])
    expect(contents.text).toContain(`Manual ${index.text.split(' Search ')[1]}`)
    expect(index.html.match(/<h[1-3]\b/g)?.join('')).toMatch(/^<h1(?:<h2(?:<h3)*)+$/)
    expect(index.html).toContain('href="configuration.md"')
    expect(index.html).toContain('action="../docs/"')
  })

  test('manual search links to the section, highlights the matches, and escapes the query', async () => {
    expect((await fetchHtmlPage(mirror, '/docs/?q=not_cached')).html).toMatch(
      /href="\.\.\/docs\/[\w-]+\.md#[\w-]+".*\n<p><mark>NOT_CACHED<\/mark>/,
    )
    const { status, html } = await fetchHtmlPage(
      mirror,
      `/docs/?${new URLSearchParams({ q: `">${XSS_PAYLOAD}([\\`.repeat(9) })}`,
    )
    expect(status).toBe(200)
    expect(html).not.toMatch(/<img|<script>alert/)
  })
})

describe('catalog visibility', () => {
  test('a policy hides names and versions from lists, searches, suggestions and pages', async () => {
    await mirror.reload({ ...ALL, ...twoTeamsConfig(), policy: { versions: { '*/acme/widget': '< 1.1' } } })
    const seen = async (path: string, team = 'blue') => (await fetchHtmlPage(mirror, path, withTestToken(team))).text
    expect(await seen('/browse/providers', 'red')).toContain('red/secret')
    for (const path of ['/browse/providers', '/browse/providers?q=secrte', `${WIDGET}?all=1&version=1.1.0`])
      expect(await seen(path)).not.toMatch(/secret|acme\/open|1\.1\.0|2\.0\.0|2 versions/)
    expect(await seen('/browse/providers?q=1.1.0')).toContain('No cached provider matches')
    expect(await seen(`/browse/providers/${SHARED_REGISTRY_HOST}/red/secret`)).toBe(
      await seen(`/browse/providers/${SHARED_REGISTRY_HOST}/blue/none`),
    )
  })

  test('a browser without a token is told how to sign in', async () => {
    await mirror.reload({ ...ALL, ...twoTeamsConfig() })
    const { status, headers, text } = await fetchHtmlPage(mirror, WIDGET)
    expect([status, headers['www-authenticate']]).toEqual([401, expect.stringContaining('Basic')])
    expect(text).toContain('your token as the password')
    expect((await fetchHtmlPage(mirror, '/docs/?q=token')).status).toBe(401)
    expect((await fetchHtmlPage(mirror, '/', withTestToken('expired'))).text).toContain('TOKEN_EXPIRED')
    expect((await mirror.request(WIDGET)).json().code).toBe('CREDENTIALS_MISSING')
  })

  test('a version below the minimum age is shown with the date when it becomes available', async () => {
    await mirror.reload({ ...ALL, policy: { minimumAge: '3d' } })
    for (const [version, days] of [
      ['1.0.0', 30],
      ['1.1.0', 30],
      ['2.0.0', 0],
    ] as const)
      origin.page(
        SHARED_REGISTRY_HOST,
        `/v1/providers/acme/widget/${version}`,
        jsonReply(200, { published_at: new Date(Date.now() - days * 86_400_000) }),
      )
    await mirror.index('acme/widget')
    await expect.poll(async () => (await fetchHtmlPage(mirror, WIDGET)).text).toMatch(/2\.0\.0 Available on/)
  })

  test('a mirror without auth lists only the public registries by default', async () => {
    await mirror.reload({})
    await mirror.restart()
    const { text } = await fetchHtmlPage(mirror, '/browse/providers')
    expect(text).toContain('acme/open')
    expect(text).not.toMatch(new RegExp(`widget|secret|${SHARED_REGISTRY_HOST}`))
    expect((await fetchHtmlPage(mirror, WIDGET)).status).toBe(404)
  })
})
