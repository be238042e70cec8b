import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import {
  buildProviderDownloadLinks,
  buildServiceDiscoveryLinks,
  formatModuleDownloadLink,
  formatProviderArchiveLink,
  NETWORK_MIRROR_BASE_PATH,
  PROVIDER_REGISTRY_BASE_PATH,
} from '../../../../src/server/http/responses/links.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import { parseSha256OrThrow } from '../../../../src/terraform/protocol/package-hash.ts'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { parseProviderAddress } from '../../../../src/terraform/protocol/provider-address.ts'
import { parseVersion, parseVersionOrThrow } from '../../../../src/terraform/protocol/versions/version.ts'

const letters = fc.constantFrom(...'abcdefgz0189'.split(''))
const word = fc.string({ unit: letters, minLength: 1, maxLength: 8 })
const type = fc.oneof(
  word,
  fc.tuple(word, word).map((words) => words.join('-')),
  fc.constantFrom('bücher', '日本', 'my_type'),
)
const version = fc
  .tuple(fc.nat(99), fc.nat(99), fc.nat(99), fc.constantFrom('', '-beta.1', '+build.5', '-rc.1+a.b', '-x-y'))
  .map(([major, minor, patch, rest]) => parseVersionOrThrow(`${major}.${minor}.${patch}${rest}`))
const platform = fc.tuple(word, word).map(([os, arch]) => parsePlatform(`${os}_${arch}`))

describe('provider archive links', () => {
  it('an archive link has only unreserved characters, percent encoding and slashes', () => {
    fc.assert(
      fc.property(type, version, platform, (each, number, where) => {
        const address = parseProviderAddress({ hostname: 'registry.example.test', namespace: 'acme', type: each })
        expect(formatProviderArchiveLink(address, number, where)).toMatch(/^(?:[A-Za-z0-9._~/-]|%[0-9A-F]{2})+$/)
      }),
    )
  })

  it('an archive link resolves next to VERSION.json under any path prefix, with version and platform', () => {
    fc.assert(
      fc.property(type, version, platform, fc.constantFrom('', '/behind/a/prefix'), (each, number, where, prefix) => {
        const address = parseProviderAddress({ hostname: 'registry.example.test', namespace: 'acme', type: each })
        const directory = `https://user:pw@mirror.example${prefix}/providers/registry.example.test/acme/${encodeURIComponent(each)}/`
        for (const spelling of [number, encodeURIComponent(number)]) {
          const resolved = new URL(formatProviderArchiveLink(address, number, where), `${directory}${spelling}.json`)
          expect(resolved.href.startsWith(directory)).toBe(true)
          const [inPath = '', inPlatform, name = '', ...rest] = resolved.href.slice(directory.length).split('/')
          expect(parseVersion(decodeURIComponent(inPath))).toBe(number)
          expect(inPlatform).toBe(formatPlatform(where))
          expect(decodeURIComponent(name)).toMatch(/^terraform-provider-.*\.zip$/)
          expect(rest).toEqual([])
        }
      }),
    )
  })

  it('an archive link ends with the conventional provider file name', () => {
    const address = parseProviderAddress({ hostname: 'registry.example.test', namespace: 'acme', type: 'widget' })
    expect(formatProviderArchiveLink(address, parseVersionOrThrow('1.0.0+b'), parsePlatform('linux_amd64'))).toBe(
      '1.0.0%2Bb/linux_amd64/terraform-provider-widget_1.0.0%2Bb_linux_amd64.zip',
    )
  })
})

describe('the links in download metadata', () => {
  const digest = 'c0ffee'.repeat(10).padEnd(64, '0')

  it('download links are URL-safe, and resolve below their own version under any path prefix', () => {
    const prefixes = fc.constantFrom('', '/behind/a/prefix', '/t/token~x')
    fc.assert(
      fc.property(type, version, platform, prefixes, (each, number, where, prefix) => {
        const address = parseProviderAddress({ hostname: 'registry.example.test', namespace: 'acme', type: each })
        const base = `https://user:pw@mirror.example${prefix}/v1/providers/registry.example.test/acme/${encodeURIComponent(each)}/`
        const links = buildProviderDownloadLinks(
          { address, version: number, platform: where },
          { sums: digest, signature: digest },
        )
        for (const spelling of [number, encodeURIComponent(number)]) {
          const directory = `${base}${spelling}/`
          for (const [name, link] of Object.entries(links)) {
            expect(link).toMatch(/^\.\.\/\.\.\/(?:[A-Za-z0-9._~/-]|%[0-9A-F]{2})+$/)
            const { href } = new URL(link, `${directory}download/${where.os}/${where.arch}`)
            const kind = name === 'archive' ? `archives/${formatPlatform(where)}/` : `checksums/${digest}/`
            expect(href.startsWith(`${directory}${kind}terraform-provider-`)).toBe(true)
          }
        }
      }),
    )
  })

  it('the link to a missing signature has "none" in place of a digest', () => {
    const address = parseProviderAddress({ hostname: 'registry.example.test', namespace: 'acme', type: 'widget' })
    const id = { address, version: parseVersionOrThrow('1.0.0'), platform: parsePlatform('linux_amd64') }
    expect(buildProviderDownloadLinks(id, { sums: digest })).toEqual({
      archive: '../../archives/linux_amd64/terraform-provider-widget_1.0.0_linux_amd64.zip',
      sums: `../../checksums/${digest}/terraform-provider-widget_1.0.0_SHA256SUMS`,
      signature: '../../checksums/none/terraform-provider-widget_1.0.0_SHA256SUMS.sig',
    })
  })
})

it('service URLs are relative to the discovery document, and point to the given origin', () => {
  const { providers, modules } = buildServiceDiscoveryLinks(parseHostname('registry.example.test:8443'), '../')
  const discovery = 'https://mirror.example/behind/.well-known/terraform.json'
  expect(new URL(providers, discovery).pathname).toBe('/behind/v1/providers/registry.example.test%3A8443/')
  expect(new URL(modules, discovery).pathname).toBe('/behind/v1/modules/registry.example.test%3A8443/')
})

it("the protocols' base paths end with the slash that clients need", () => {
  expect(PROVIDER_REGISTRY_BASE_PATH).toMatch(/^\/.*\/$/)
  expect(NETWORK_MIRROR_BASE_PATH).toMatch(/^\/.*\/$/)
})

describe('module download links', () => {
  it('no stored or imported subdirectory changes which archive a link names', () => {
    const endpoint = 'https://mirror.test/v1/modules/reg.test/acme/net/aws/1.0.0/download'
    const unit = fc.constantFrom('/', '/../', '/%2e%2E/', '.', '%2e', '%', '\\', '?', '#', '\t', ' ', '\ud800', 'a')
    const digests = fc.constantFrom(undefined, parseSha256OrThrow('a'.repeat(64)))
    fc.assert(
      fc.property(fc.string({ unit, minLength: 1 }), digests, (subfolder, digest) => {
        const resolve = (directory: string) =>
          new URL(formatModuleDownloadLink({ digest, subfolder: directory, followsBranch: undefined }), endpoint)
        const [url, archive] = [resolve(subfolder), resolve('')]
        expect([url.pathname.split('//')[0], url.search, url.hash]).toEqual([archive.pathname, archive.search, ''])
      }),
      { numRuns: 500 },
    )
  })
})
