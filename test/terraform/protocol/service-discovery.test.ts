import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { isJsonObject } from '../../../src/base/json.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import {
  DiscoveryDocument,
  findServiceUrl,
  parseServiceDiscoveryDocument,
} from '../../../src/terraform/protocol/service-discovery.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'
import { describeWithTestVectors, readJsonTestVector, readTestVector } from './vectors.ts'

const hostname = parseHostname('reg.example.test')
const url = new URL('https://reg.example.test/.well-known/terraform.json?token=s3cret')

function parseText(text: string, mediaType = 'application/json'): DiscoveryDocument {
  return parseServiceDiscoveryDocument(Buffer.from(text), { hostname, url, mediaType })
}

function providers(value: unknown): string | undefined {
  return findServiceUrl(parseText(JSON.stringify({ 'providers.v1': value })), 'providers.v1')?.href
}

describe('parseServiceDiscoveryDocument', () => {
  it.each([
    ['/v1/providers/', 'https://reg.example.test/v1/providers/'],
    ['/v1/providers', 'https://reg.example.test/v1/providers/'],
    ['v1/providers/', 'https://reg.example.test/.well-known/v1/providers/'],
    ['../api/tf/', 'https://reg.example.test/api/tf/'],
    ['../api/tf', 'https://reg.example.test/api/tf/'],
    ['//third.example.test/p', 'https://third.example.test/p/'],
    ['https://third.example.test', 'https://third.example.test/'],
    ['https://third.example.test:8443/x', 'https://third.example.test:8443/x/'],
    ['http://third.example.test/x/', 'http://third.example.test/x/'],
    ['/v1/?a=b#c', 'https://reg.example.test/v1/'],
  ])('resolves the service URL %s to a base URL that ends in a slash', (value, expected) => {
    expect(providers(value)).toBe(expected)
  })

  it('resolves relative service URLs against the final URL after a redirect', () => {
    const final = new URL('https://other.example.test/registry/terraform.json')
    const body = Buffer.from('{"providers.v1":"../api/tf/","modules.v1":"m"}')
    const document = parseServiceDiscoveryDocument(body, { hostname, url: final, mediaType: 'application/json' })
    expect(findServiceUrl(document, 'providers.v1')?.href).toBe('https://other.example.test/api/tf/')
    expect(findServiceUrl(document, 'modules.v1')?.href).toBe('https://other.example.test/registry/m/')
  })

  it.each([undefined, null, 1, true, {}, [], '', ' '])(
    'treats the value %j as a service that is not offered',
    (value) => {
      expect(providers(value)).toBeUndefined()
    },
  )

  it('does not use providers.v2 in place of providers.v1', () => {
    expect(findServiceUrl(parseText('{"providers.v2":"/v2/","modules.v1":"/m/"}'), 'providers.v1')).toBeUndefined()
  })

  it.each([
    'https://user:hunter2@x.test/',
    'https://user@x.test/',
    '//hunter2@x.test/',
    'ftp://x.test/',
    'file:///x',
    'https://[',
    'https://',
  ])('rejects the service URL %s as invalid, and stores none of its credentials', (value) => {
    const document = parseText(JSON.stringify({ 'providers.v1': value, 'modules.v1': '/m/' }))
    const error = catchMirrorError(() => findServiceUrl(document, 'providers.v1'))
    expect(error.code).toBe('UPSTREAM_INVALID')
    expect(JSON.stringify([document, error.message, error.fields])).not.toMatch(/hunter2|s3cret/)
    expect(findServiceUrl(document, 'modules.v1')?.href).toBe('https://reg.example.test/m/')
  })

  it.each(['text/html', 'text/plain', '', 'application/json; charset=utf-8', 'application/vnd.api+json'])(
    'reports that the host is not a registry if the media type is %j',
    (mediaType) => {
      const error = catchMirrorError(() => parseText('{"providers.v1":"/v1/"}', mediaType))
      expect(error.code).toBe('UPSTREAM_INVALID')
      expect(error.message).toContain('reg.example.test responded, but is not a registry')
      expect(error.message).toContain('https://reg.example.test/.well-known/terraform.json')
      expect(error.message).toContain(mediaType || 'missing')
      expect(error.message).not.toContain('s3cret')
    },
  )

  it.each(['', '<html></html>', 'null', '[]', '"x"', '1', '{', '{} x', '{}{}', '\ufeff{}', "{'a':1}", '{"a":1,}'])(
    'rejects a discovery document that is not exactly one JSON object: %j',
    (text) => {
      expect(catchMirrorError(() => parseText(text)).code).toBe('UPSTREAM_INVALID')
    },
  )

  it('ignores unknown services, whatever their values', () => {
    const document = parseText(
      '{"login.v1":{"client":"x"},"__proto__":{"providers.v1":"/evil/"},"x":[1],"providers.v1":"/v1/"}',
    )
    expect(findServiceUrl(document, 'providers.v1')?.href).toBe('https://reg.example.test/v1/')
    expect(findServiceUrl(parseText('{"__proto__":{"providers.v1":"/evil/"}}'), 'providers.v1')).toBeUndefined()
  })

  it('returns a discovery document that survives being cached as JSON', () => {
    const document = parseText('{"providers.v1":"/v1/","modules.v1":"ftp://x/","state.v2":"/s"}')
    const cached = DiscoveryDocument.parse(JSON.parse(JSON.stringify(document)))
    expect(cached).toEqual(document)
    expect(findServiceUrl(cached, 'providers.v1')?.href).toBe('https://reg.example.test/v1/')
    expect(catchMirrorError(() => findServiceUrl(cached, 'modules.v1')).code).toBe('UPSTREAM_INVALID')
  })

  it('finds the same service URLs when it parses its own result', () => {
    const reference = fc.oneof(fc.webUrl(), fc.webPath(), fc.constantFrom('../x', 'y/', 'ftp://x/', '', '//h.test'))
    const name = fc.constantFrom('providers.v1', 'modules.v1', 'login.v1')
    fc.assert(
      fc.property(fc.dictionary(name, reference), (services) => {
        const document = parseText(JSON.stringify(services))
        expect(parseText(JSON.stringify(document.services)).services).toEqual(document.services)
      }),
    )
  })

  it('resolves a configured service URL like a discovered one', () => {
    const configured = {
      url: 'https://reg.example.test/.well-known/terraform.json',
      services: { 'providers.v1': '/p' },
    }
    expect(findServiceUrl(configured, 'providers.v1')?.href).toBe('https://reg.example.test/p/')
  })

  it('gives a clean service URL or throws UPSTREAM_INVALID, for any input', () => {
    const value = fc.oneof(
      fc.jsonValue(),
      fc.webUrl({ withQueryParameters: true, withFragments: true }),
      fc.string({ unit: 'binary' }),
    )
    const bytes = fc.oneof(
      fc.uint8Array().map((array) => Buffer.from(array)),
      fc.record({ 'providers.v1': value, 'modules.v1': value }).map((json) => Buffer.from(JSON.stringify(json))),
    )
    fc.assert(
      fc.property(bytes, (body) => {
        const service = resultOrMirrorError(() =>
          findServiceUrl(
            parseServiceDiscoveryDocument(body, { hostname, url, mediaType: 'application/json' }),
            'providers.v1',
          ),
        )
        if (service === undefined) return true
        if (isMirrorError(service)) return service.is('UPSTREAM_INVALID')
        const { protocol, username, password, search, hash, pathname } = service
        expect([username, password, search, hash]).toEqual(['', '', '', ''])
        return (protocol === 'https:' || protocol === 'http:') && pathname.endsWith('/')
      }),
      { numRuns: 1000 },
    )
  })

  it('parses a discovery document of a megabyte within 2 s of CPU time', () => {
    const texts = ['['.repeat(1e6), `{"providers.v1":"${'../'.repeat(3e5)}"}`, `{"providers.v1":"${' '.repeat(1e6)}x"}`]
    for (const text of texts) {
      expect(
        measureCpuMs(() => resultOrMirrorError(() => findServiceUrl(parseText(text), 'providers.v1'))),
      ).toBeLessThan(2000)
    }
  })
})

describeWithTestVectors('real discovery documents', () => {
  it('the discovery documents of real registries give the expected service URLs', () => {
    const entries = readJsonTestVector('responses/discovery.json')
    if (!Array.isArray(entries)) throw new Error('not a list')
    const found = entries.filter(isJsonObject).flatMap(({ host, body }) => {
      if (!isJsonObject(body)) return []
      const document = parseText(JSON.stringify(body))
      return [[host, findServiceUrl(document, 'providers.v1')?.href, findServiceUrl(document, 'modules.v1')?.href]]
    })
    const here = 'https://reg.example.test'
    expect(found).toEqual([
      ['registry.terraform.io', `${here}/v1/providers/`, `${here}/v1/modules/`],
      ['registry.opentofu.org', `${here}/v1/providers/`, `${here}/v1/modules/`],
      ['app.terraform.io', `${here}/api/registry/v1/providers/`, `${here}/api/registry/v1/modules/`],
      ['app.terraform.io', undefined, `${here}/api/registry/v1/modules/`],
      ['gitlab.com (any GitLab)', undefined, `${here}/api/v4/packages/terraform/modules/v1/`],
      ['terralist', `${here}/v1/providers/`, `${here}/v1/modules/`],
      ['opendepot', `${here}/opendepot/providers/v1/`, `${here}/opendepot/modules/v1/`],
      ['terrapod', `${here}/api/terrapod/v1/registry/providers/`, `${here}/api/terrapod/v1/registry/modules/`],
      ['t0tt1.github.io', 'https://t0tt1.github.io/terraform-registry/providers/', undefined],
      ['azizsoule.github.io', 'https://azizsoule.github.io/terraform-provider-hostinger/providers/', undefined],
      ['crainte.github.io', 'https://crainte.github.io/', undefined],
      ['registry.demothinkupc.com', `${here}/v1/providers/`, undefined],
      ['terrakube (2021 design)', undefined, 'https://azbserver.com/terraform/modules/v1/'],
      ['registry proxy seen in a client test', undefined, 'https://api.staging.example.test/v1/modules/'],
    ])
  })

  it.each(['azizsoule', 'experiment-4', 'testuser2697'])(
    'the discovery document of the static registry %s is parsed',
    (name) => {
      const document = parseText(readTestVector(`static-registries/${name}/dot-well-known/terraform.json`))
      expect(findServiceUrl(document, 'providers.v1')?.pathname).toMatch(/\/providers\/$/)
    },
  )
})
