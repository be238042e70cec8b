import { describe, expect, it } from 'vitest'
import {
  type ModuleDownloadResponse,
  parseFollowsBranchHeader,
  parseModuleLocation,
} from '../../../src/terraform/protocol/module-location.ts'
import { formatModuleSource } from '../../../src/terraform/protocol/module-source.ts'
import { catchMirrorError } from './parser-assertions.ts'

const ENDPOINT = new URL('https://reg.test/api/v1/modules/acme/net/aws/1.0.0/download')

function response(parts: { status?: number; header?: string; body?: string; endpoint?: URL }): ModuleDownloadResponse {
  const { status = 204, header, body = '', endpoint = ENDPOINT } = parts
  return { status, header, body: Buffer.from(body), endpoint }
}

const locate = (parts: Parameters<typeof response>[0]) =>
  formatModuleSource(parseModuleLocation(response(parts)).source)

describe('parseModuleLocation', () => {
  it.each([
    ['204 with header', { header: 'https://h.test/x.zip' }],
    ['200 with header and empty body', { status: 200, header: 'https://h.test/x.zip' }],
    ['200 with header and an empty object', { status: 200, header: 'https://h.test/x.zip', body: '{}' }],
    ['200 with header and text', { status: 200, header: 'https://h.test/x.zip', body: 'see header' }],
    ['200 with header and empty location', { status: 200, header: 'https://h.test/x.zip', body: '{"location":""}' }],
    ['200 with location', { status: 200, body: '{"location":"https://h.test/x.zip"}' }],
    [
      '200 with both: JSON wins',
      { status: 200, header: 'https://no.test/', body: '{"location":"https://h.test/x.zip"}' },
    ],
  ])('reads the module location from a response of %s', (_, parts) => {
    expect(locate(parts)).toBe('https://h.test/x.zip')
  })

  it.each([
    ['/files/x.zip', 'https://reg.test/files/x.zip'],
    ['./x.zip', 'https://reg.test/api/v1/modules/acme/net/aws/1.0.0/x.zip'],
    ['../x.zip//sub?token=a%2Bb', 'https://reg.test/api/v1/modules/acme/net/aws/x.zip//sub?token=a%2Bb'],
    ['/a%2Fb.tgz//*?archive=tar.gz', 'https://reg.test/a%2Fb.tgz//*'],
    ['git::https://h.test/r.git//sub?ref=v1', 'git::https://h.test/r.git//sub?ref=v1'],
  ])('resolves the location %s against the request URL, without double escaping', (header, expected) => {
    expect(locate({ header })).toBe(expected)
  })

  it("does not copy the mirror's credentials into relative locations", () => {
    const endpoint = new URL(ENDPOINT)
    endpoint.username = 'me'
    endpoint.password = 'secret'
    expect(locate({ header: './x.zip', endpoint })).not.toContain('secret')
  })

  it.each(['https://h.test/x.zip', 'git::https://h.test/r.git', './archive/x.zip', '/x.zip', '//h.test/x.zip'])(
    'rejects a subdirectory that leaves %s, however it spells the dots',
    (archive) => {
      for (const parent of ['..', '%2e%2e', '.%2E', '%2e.']) {
        const header = `${archive}//${parent}/${parent}/other.zip`
        expect(catchMirrorError(() => locate({ header })).message).toContain('outside the package')
      }
    },
  )

  it("reads use_registry_credentials, which sends the origin's token with the archive request", () => {
    const body = '{"location":"https://h.test/x.zip","use_registry_credentials":true}'
    expect(parseModuleLocation(response({ status: 200, body })).withOriginToken).toBe(true)
    expect(parseModuleLocation(response({ header: 'https://h.test/x.zip' })).withOriginToken).toBe(false)
  })

  it.each([{}, { header: '' }, { status: 200, body: '[]' }, { status: 200, body: '{"location":7}' }])(
    'treats a response without a location as invalid, not as a missing module: %j',
    (parts) => {
      const error = catchMirrorError(() => parseModuleLocation(response(parts)))
      expect(error.code).toBe('UPSTREAM_INVALID')
      expect(error.message).toContain('no location')
    },
  )

  it.each(['files/x.tgz', 'hashicorp/consul/aws', 's3::https://s3.amazonaws.com/x.zip', 'hg::https://h.test/x'])(
    'rejects the unsupported module location %s',
    (header) => {
      expect(catchMirrorError(() => parseModuleLocation(response({ header }))).code).toBe('MODULE_SOURCE_REFUSED')
    },
  )
})

it('only the exact words of a mirror say whether a version follows a branch', () => {
  expect(['true', 'false'].map(parseFollowsBranchHeader)).toEqual([true, false])
  for (const value of [undefined, '', '1', 'TRUE', 'true, false', 'untrue'])
    expect(parseFollowsBranchHeader(value), value).toBeUndefined()
})
