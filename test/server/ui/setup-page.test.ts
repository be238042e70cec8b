import { createHash } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import {
  createSetupPageRenderer,
  type SetupPageMirrorInfo,
  type SetupPageRequest,
} from '../../../src/server/ui/setup-page.ts'
import { formatSizeForPage } from '../../../src/server/ui/status-line.ts'
import { formatClientConfiguration } from '../../../src/terraform/protocol/client-configuration.ts'
import { extractCodeBlocks } from './page-text.ts'
import { SAMPLE_CA_PEM } from './sample-ca.ts'

const baseUrl = new URL('https://mirror.example.com:8443/')
const origins = [
  { host: 'registry.terraform.io', signatures: 'required' },
  { host: 'registry.opentofu.org', signatures: 'whenListed' },
] as const

function render(subject: Partial<SetupPageMirrorInfo> = {}, request: Partial<SetupPageRequest> = {}) {
  const page = createSetupPageRenderer({
    version: '1.2.3',
    mode: 'online',
    origins,
    usage: () => ({ packages: 12, bytes: 3_400_000_000 }),
    caPem: () => SAMPLE_CA_PEM,
    manual: [{ name: 'limits.md', title: 'Limits' }],
    ...subject,
  })
  return page({ baseUrl, ...request })
}

describe('the setup page of a mirror with auth', () => {
  const signedIn = { auth: { caller: 'red' } }

  it('omits the metrics link if the mirror has auth', () => {
    expect(render().html).toContain('/metrics"')
    for (const caller of ['red', undefined]) expect(render({}, { auth: { caller } }).html).not.toContain('/metrics"')
  })

  it('tells a visitor who sees no origin what to do, instead of offering configurations', () => {
    const { html } = render({ origins: [] }, { auth: { caller: undefined } })
    expect(html).toContain('No registry is available to you. Sign in')
    expect(html).not.toContain('provider_installation')
    expect(render({ origins: [] }, signedIn).html).toContain('No registry is available to you. Ask')
  })

  it("offers JWTs only with identities, and does not name another team's audience", () => {
    expect(render({}, signedIn).html).not.toContain('id_tokens')
    const { html } = render({ identities: [{ audience: 'team-red' }, { audience: 'team-blue' }] }, signedIn)
    expect(html).toContain('YOUR_AUDIENCE')
    expect(html).not.toContain('team-')
  })
})

describe('the content of the setup page', () => {
  it('shows the exact configuration for each client and variant, with the base URL', () => {
    const blocks = extractCodeBlocks(render().html)
    for (const client of ['terraform', 'tofu'] as const) {
      for (const [form, door, direct] of [
        ['mirror', 'mirror', false],
        ['direct', 'mirror', true],
      ] as const) {
        const found = blocks.filter(({ part }) => part === `data-client="${client}" data-form="${form}"`)
        const hosts = origins.map(({ host }) => host)
        expect(found.map(({ code }) => code)).toEqual([
          formatClientConfiguration({ client, door, direct, baseUrl: baseUrl.href, origins: hosts }),
        ])
      }
    }
  })

  it.each(['terraform', 'tofu'] as const)('offers %s the network mirror, then exec, and host blocks last', (client) => {
    const blocks = extractCodeBlocks(render().html).filter(({ part }) => part?.includes(`"${client}"`))
    const hosts = origins.map(({ host }) => host)
    expect(blocks.map(({ code }) => code).join()).toMatch(/network_mirror.*terramirror exec.*modules\.v1/s)
    expect(blocks.at(-1)?.code).toBe(
      formatClientConfiguration({ client, door: 'host', direct: false, baseUrl: baseUrl.href, origins: hosts }),
    )
  })

  it.each([
    [{ packages: 12, bytes: 3_400_000_000 }, '12 packages cached', '3.4 GB'],
    [{ packages: 1, bytes: 0 }, '1 package cached', '0 bytes'],
    [{ packages: 1_234_567, bytes: 999_960 }, '1,234,567 packages cached', '1.0 MB'],
    [{ packages: undefined, bytes: undefined }, 'counting packages…', 'measuring…'],
  ])('shows the package count and cache size for %j', (usage, packages, size) => {
    const { html } = render({ usage: () => usage })
    expect(html).toContain(`<span>${packages}</span> <span>${size}</span>`)
  })

  it('shows whether the mirror is online or sealed', () => {
    expect(render().html).toContain('>Online<')
    expect(render().html).toContain('if not cached')
    const sealed = render({ mode: 'sealed' }).html
    expect(sealed).toContain('>Sealed: only what is cached is served<')
    expect(sealed).not.toMatch(/if not cached|It fetches/)
  })

  it('offers no CA download if the mirror has no CA of its own', () => {
    const { html } = render({ caPem: () => undefined })
    for (const word of ['/ca.pem', 'Download', 'SSL_CERT_FILE', 'certutil']) expect(html).not.toContain(word)
    expect(html).toContain('was not issued by the mirror’s own CA')
  })

  it('shows a warning if the base URL is plain HTTP', () => {
    const plain = render({ caPem: () => undefined }, { baseUrl: new URL('http://localhost:8080/') })
    expect(plain.html).toContain('This address is plain http.')
    expect(render().html).not.toContain('plain http')
  })

  it('shows the correct base URL at a wrong path', () => {
    const address = 'https://mirror.example.com:8443/providers/'
    const wrong = render({}, { wrongPath: { kind: 'nothing-here', baseUrl: address } }).html
    expect(wrong).toMatch(/role="alert".*Nothing is served at this path\..*<code>https:\S*\/providers\/<\/code>/)
    const base = render({}, { wrongPath: { kind: 'base-url', baseUrl: address } }).html
    expect(base).toContain('This path is for clients, not for browsers.')
    expect(render().html).not.toContain('role="alert"')
  })

  it('all links of the setup page stay below the base URL', () => {
    const behind = new URL('https://front.example/terraform/')
    const { html } = render({}, { baseUrl: behind })
    const links = [...html.matchAll(/(?:href|src)="([^"#][^"]*)"/g)].map(([, link = '']) => link)
    const own = links.filter((link) => link.startsWith(behind.href)).map((link) => link.slice(behind.href.length))
    const pages = ['', '', 'browse/modules', 'browse/providers', 'docs/', 'docs/laptop.md']
    expect(own.sort()).toEqual([...pages, 'ca.pem', 'docs/limits.md', 'healthz', 'metrics', 'readyz'].sort())
    expect(links.filter((link) => !link.startsWith(behind.href) && !link.startsWith('data:'))).toEqual([])
  })
})

describe('the HTML of the setup page', () => {
  it('escapes HTML in the version, origin hosts and manual titles', () => {
    const evil = `"><script>alert('1')</script>&amp;`
    const { html } = render({
      version: evil,
      origins: [{ host: evil, signatures: 'required' }],
      manual: [{ name: 'limits.md', title: evil }],
    })
    expect(html.match(/<script/g)).toHaveLength(1)
    expect(html).not.toContain('alert(&#39;1&#39;)</script>')
    expect(html).toContain('&quot;&gt;&lt;script&gt;alert(&#39;1&#39;)&lt;/script&gt;&amp;amp;')
  })

  it('the Content Security Policy allows only the inline style and script, by hash', () => {
    const { html, contentSecurityPolicy } = render()
    const hashes = ['style', 'script'].map((name) => {
      const found = [...html.matchAll(new RegExp(`<${name}>(.*?)</${name}>`, 'gs'))]
      expect(found).toHaveLength(1)
      return `${name}-src 'sha256-${createHash('sha256')
        .update(found[0]?.[1] ?? '')
        .digest('base64')}'`
    })
    expect(contentSecurityPolicy.split('; ')).toEqual([
      "default-src 'none'",
      ...hashes,
      'img-src data:',
      "base-uri 'none'",
      "form-action 'none'",
      "frame-ancestors 'none'",
    ])
    expect(html).not.toMatch(/ (?:style|on[a-z]+)=/)
  })

  it('the setup page is under 60 KB, even with thirty origins', () => {
    const many = Array.from({ length: 30 }, (_, index) => ({
      host: `registry-${index}.corp.example`,
      signatures: 'required' as const,
    }))
    expect(Buffer.byteLength(render().html)).toBeLessThan(35_000)
    expect(Buffer.byteLength(render({ origins: many }).html)).toBeLessThan(60_000)
  })

  it('has headings in order, landmarks, labels, unique ids and targets for all references', () => {
    const { html } = render({}, { wrongPath: { kind: 'base-url', baseUrl: 'https://m.example/providers/' } })
    const levels = [...html.matchAll(/<h([1-6])/g)].map(([, level]) => Number(level))
    expect(levels[0]).toBe(1)
    expect(levels.filter((level) => level === 1)).toHaveLength(1)
    levels.forEach((level, index) => {
      expect(level - (levels[index - 1] ?? 0)).toBeLessThanOrEqual(1)
    })
    for (const landmark of ['header', 'main', 'nav aria-label="Main"', 'footer']) {
      expect(html.match(new RegExp(`<${landmark}[ >]`, 'g'))).toHaveLength(1)
    }
    expect(html).toContain('<html lang="en">')
    const ids = [...html.matchAll(/ id="([^"]+)"/g)].map(([, id = '']) => id)
    expect(new Set(ids).size).toBe(ids.length)
    const references = [...html.matchAll(/(?:aria-labelledby="|href="#)([^"]+)"/g)].map(([, id = '']) => id)
    expect(references.length).toBeGreaterThan(5)
    expect(ids).toEqual(expect.arrayContaining(references))
  })
})

describe('formatSizeForPage', () => {
  it.each([
    [0, '0 bytes'],
    [999, '999 bytes'],
    [1_000, '1.0 kB'],
    [9_949, '9.9 kB'],
    [9_960, '10 kB'],
    [999_499, '999 kB'],
    [999_500, '1.0 MB'],
    [12_345_678_901_234, '12 TB'],
    [5e15, '5000 TB'],
  ])('formats %d bytes as %s', (bytes, text) => {
    expect(formatSizeForPage(bytes)).toBe(text)
  })
})
