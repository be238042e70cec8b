import fc from 'fast-check'
import { beforeAll, describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import { formatSourceChecksum } from '../../../src/terraform/protocol/module-checksum.ts'
import { parseModuleLocation } from '../../../src/terraform/protocol/module-location.ts'
import {
  formatModuleSource,
  type ParsedModuleSource,
  parseModuleSource,
} from '../../../src/terraform/protocol/module-source.ts'
import { catchMirrorError, measureCpuMs, resultOrMirrorError } from './parser-assertions.ts'
import { describeWithTestVectors, readJsonTestVector } from './vectors.ts'

/** A short text for comparison. */
function show(source: ParsedModuleSource): string {
  switch (source.kind) {
    case 'local':
      return `local ${source.path}`
    case 'registry':
      return `registry ${formatModuleSource(source)}`
    case 'git':
      return ['git', source.url.href, `ref=${source.ref ?? ''}`, `in=${source.subfolder}`].join(' ')
    case 'http-archive': {
      const { checksum } = source
      const digest = checksum === undefined ? [] : [decodeURIComponent(formatSourceChecksum(checksum))]
      return ['archive', source.url.href, source.format ?? '?', `in=${source.subfolder}`, ...digest].join(' ')
    }
  }
}

const parse = (text: string): string => show(parseModuleSource(text))
const HEX = 'a'.repeat(64)

describe('parseModuleSource', () => {
  it.each([
    ['git::https://h.test/a/b.git//sub/dir?ref=v1.2.0&depth=1', 'git https://h.test/a/b.git ref=v1.2.0 in=sub/dir'],
    ['git::https://h.test/a/b?ref=v1.0.0%2Bbuild.1', 'git https://h.test/a/b ref=v1.0.0+build.1 in='],
    ['git::https://h.test/a/b?ref=v1.0.0+build.1', 'git https://h.test/a/b ref=v1.0.0+build.1 in='],
    ['git::https://h.test/a/b', 'git https://h.test/a/b ref= in='],
    ['git::https://org@dev.test/org/_git/repo?ref=main', 'git https://dev.test/org/_git/repo ref=main in='],
    ['git::ssh://git@h.test:2222/a/b.git//x?ref=v1', 'git ssh://git@h.test:2222/a/b.git ref=v1 in=x'],
    ['git@h.test:a/b.git?ref=tags/0.4.0//some/dir', 'git ssh://git@h.test/a/b.git ref=tags/0.4.0 in=some/dir'],
    ['github.com/a/b?ref=tags/0.2.2', 'git https://github.com/a/b.git ref=tags/0.2.2 in='],
    ['github.com/a/b/c/d', 'git https://github.com/a/b.git ref= in=c/d'],
    ['github.com/a/b/c//d?ref=v1', 'git https://github.com/a/b.git ref=v1 in=c/d'],
    ['bitbucket.org/a/b.git//c', 'git https://bitbucket.org/a/b.git ref= in=c'],
    ['https://h.test/x.tgz', 'archive https://h.test/x.tgz tar.gz in='],
    ['https://h.test/x.tar.gz//*?archive=tar.gz', 'archive https://h.test/x.tar.gz tar.gz in=*'],
    [
      'https://h.test/tarball/v1//*/modules/x?archive=tar.gz&token=a%20b',
      'archive https://h.test/tarball/v1?token=a%20b tar.gz in=*/modules/x',
    ],
    ['https://h.test/x?archive=zip&b=2&a=1', 'archive https://h.test/x?b=2&a=1 zip in='],
    ['https://h.test/a%2Fb.zip', 'archive https://h.test/a%2Fb.zip zip in='],
    ['https://h.test/download/module', 'archive https://h.test/download/module ? in='],
    [`https://h.test/x.zip?checksum=sha256:${HEX}`, `archive https://h.test/x.zip zip in= sha256:${HEX}`],
    [`https://h.test/x.zip?checksum=${HEX.toUpperCase()}`, `archive https://h.test/x.zip zip in= sha256:${HEX}`],
    [
      'https://h.test/x.zip?checksum=file:https://h.test/sums',
      'archive https://h.test/x.zip zip in= file:https://h.test/sums',
    ],
    ['https://h.test/x?archive=zip#readme', 'archive https://h.test/x zip in='],
    ['git::https://h.test/a/b?ref=v1#readme', 'git https://h.test/a/b ref=v1 in='],
    ['hashicorp/consul/aws//modules/x', 'registry registry.terraform.io/hashicorp/consul/aws//modules/x'],
    ['registry.example.com/org/name/provider//sub', 'registry registry.example.com/org/name/provider//sub'],
    ['./foo//sub', 'local ./foo//sub'],
    ['..', 'local ..'],
    ['..\\modules\\a', 'local ../modules/a'],
    ['git::https://h.test/a//.?ref=v1^{}&ref=v2&sshkey=', 'git https://h.test/a ref=v1 in='],
    [`git::https://h.test/a?ref=${'AB'.repeat(20)}`, `git https://h.test/a ref=${'ab'.repeat(20)} in=`],
    ['https://h.test/x.zip//./a/../my dir/', 'archive https://h.test/x.zip zip in=my dir'],
    ['https://h.test/x.zip?archive=false', 'archive https://h.test/x.zip ? in='],
    [
      'https://h.test/x.tar.tbz2?archive=&checksum=&filename=x',
      'archive https://h.test/x.tar.tbz2?filename=x tar.bz2 in=',
    ],
  ])('parses the module source %s', (text, expected) => {
    expect(parse(text)).toBe(expected)
  })

  it.each(['git::https://me:secret%21@h.test/x', 'https://me:secret%21@h.test/x.zip'])(
    'extracts the credentials of %s, and omits them when formatting',
    (text) => {
      const source = parseModuleSource(text)
      expect(source).toMatchObject({ login: { user: 'me', password: 'secret!' } })
      expect(formatModuleSource(source) + show(source)).not.toMatch(/me|secret/)
    },
  )

  it('treats gitlab.com as a registry, but github.com as a git host', () => {
    expect(parse('gitlab.com/acme/net/aws')).toBe('registry gitlab.com/acme/net/aws')
    expect(parseModuleSource('github.com/acme/net/aws').kind).toBe('git')
  })

  it.each([
    ['s3::https://s3.amazonaws.com/x.zip', 's3'],
    ['bucket.s3-eu-west-1.amazonaws.com/foo/bar.baz', 's3'],
    ['gcs::https://www.googleapis.com/storage/v1/x.zip', 'gcs'],
    ['hg::https://h.test/x', 'hg'],
    ['oci://ghcr.io/acme/x?tag=1', 'oci'],
    ['tfr:///a/b/c?version=1', 'tfr'],
    ['file:///opt/module', 'file'],
    ['git://h.test/x', 'git'],
    ['git::ftp://h.test/x', 'git::ftp'],
    ['git::https://h.test/x?sshkey=c2VjcmV0', 'git'],
    [`git::https://h.test/x?checksum=${HEX}`, 'git'],
    ['git::https://h.test/x?ref=--upload-pack=touch', 'git'],
    ['git::https://h.test/x?ref=a..b', 'git'],
    ['git::https://h.test/x//../../etc?ref=v1', 'git'],
    ['git::https://h.test/x//*?ref=v1', 'git'],
    ['git::ssh://-oProxyCommand=touch/x', 'git'],
    ['https://h.test/x.zip?checksum=file:./secret', 'https'],
    ['https://h.test/x.zip//a/*', 'https'],
    ['https://h.test/x.zip//a/../..', 'https'],
    ['https:h.test/x.zip', ''],
    ['files/x.tgz', ''],
    ['', ''],
  ])('rejects the module source %s, and names its scheme without revealing secrets', (text, scheme) => {
    const error = catchMirrorError(() => parseModuleSource(text))
    expect(error.is('MODULE_SOURCE_REFUSED')).toBe(true)
    expect(error.fields).toMatchObject({ scheme })
    expect(error.message).not.toMatch(/secret|c2VjcmV0/)
  })

  const part = fc.stringMatching(/^[a-z][a-z0-9._-]{0,8}$/)
  const anySource = fc.oneof(
    fc.string(),
    fc
      .record({
        getter: fc.constantFrom('', 'git::', 'https::', 's3::', 'GIT::'),
        scheme: fc.constantFrom('https://', 'ssh://git@', 'http://', '', 'git@'),
        host: fc.constantFrom('h.test', 'h.test:8443', 'github.com', 'bitbucket.org'),
        path: fc.array(part, { maxLength: 4 }),
        mark: fc.constantFrom('', '//', '//*/', '///'),
        folder: fc.array(part, { maxLength: 2 }),
        query: fc.array(
          fc.constantFrom(
            'ref=v1',
            'ref=a/b//c',
            'archive=zip',
            'archive=tgz',
            `checksum=${HEX}`,
            'x',
            'y=%20',
            'depth=1',
          ),
          { maxLength: 3 },
        ),
      })
      .map(({ getter, scheme, host, path, mark, folder, query }) =>
        [
          getter,
          scheme,
          [host, ...path].join('/'),
          mark,
          folder.join('/'),
          query.length ? '?' : '',
          query.join('&'),
        ].join(''),
      ),
  )

  it('parsing a formatted source gives the same source', () => {
    fc.assert(
      fc.property(anySource, (text) => {
        const first = resultOrMirrorError(() => parseModuleSource(text))
        if (isMirrorError(first)) return
        expect(parse(formatModuleSource(first))).toBe(show(first))
      }),
      { numRuns: 2_000 },
    )
  })

  it('parses huge module sources quickly, and throws only MirrorError', () => {
    for (const text of ['a/'.repeat(500_000), 'git::'.repeat(200_000), '?&'.repeat(500_000), '//'.repeat(500_000)]) {
      expect(measureCpuMs(() => resultOrMirrorError(() => parseModuleSource(text)))).toBeLessThan(500)
    }
  })
})

describeWithTestVectors('real module sources', () => {
  interface Forms {
    readonly x_terraform_get_values: readonly { readonly value: string; readonly kind: string }[]
    readonly module_source_strings: readonly { readonly value: string }[]
    readonly go_getter_detection: readonly { readonly given: string; readonly expands_to: string }[]
  }
  let forms: Forms
  beforeAll(() => {
    forms = readJsonTestVector('responses/module-source-forms.json') as Forms
  })

  it('short forms of module sources are expanded as in go-getter', () => {
    for (const { given, expands_to } of forms.go_getter_detection) {
      const [a, b] = [given, expands_to].map((text) => resultOrMirrorError(() => parse(text)))
      if (isMirrorError(a) && isMirrorError(b)) expect(a.fields).toEqual(b.fields)
      else expect(a).toBe(b)
    }
    expect(forms.go_getter_detection).toHaveLength(7)
  })

  /** The expected result for each kind in the data set. */
  const KINDS: readonly (readonly [named: RegExp, expected: RegExp])[] = [
    [/^https-tarball-glob-subdir/, /^archive https:\S+ tar\.gz in=\*$/],
    [/^git-https-commit/, /^git https:\S+ ref=[0-9a-f]{40} in=$/],
    [/^git-https-tag/, /^git https:\S+ ref=v\d\S+ in=$/],
    [/^root-relative-zip/, /^archive https:\/\/reg\.test\/\S+\.zip zip in=$/],
    [/^root-relative/, /^archive https:\/\/reg\.test\/\S+ tar\.gz in=$/],
    [/^dot-relative-archive-query/, /^archive https:\/\/reg\.test\/v1\/modules\/a\/b\/c\/1\.0\.0\/archive zip in=$/],
    [/^https-zip/, /^archive https:\S+ zip in=$/],
    [/^https-presigned/, /^archive https:\S+X-Amz-Algorithm=\S+ tar\.gz in=$/],
    [/^https-t/, /^archive https:\S+ tar\.gz in=$/],
    [/^s3/, /^refused s3$/],
    [/^file/, /^refused file$/],
    [/^malformed/, /^refused git$/],
  ]

  it('each real X-Terraform-Get value is parsed as the kind that the data set names', () => {
    const endpoint = new URL('https://reg.test/v1/modules/a/b/c/1.0.0/download')
    for (const { value, kind } of forms.x_terraform_get_values) {
      const response = { status: 204, header: value, body: Buffer.alloc(0), endpoint }
      const result = resultOrMirrorError(() => show(parseModuleLocation(response).source))
      const summary = isMirrorError(result)
        ? `refused ${'scheme' in result.fields ? result.fields.scheme : '?'}`
        : result
      expect(summary, value).toMatch(KINDS.find(([named]) => named.test(kind))?.[1] ?? /no rule/)
    }
    expect(forms.x_terraform_get_values).toHaveLength(26)
  })

  it('real module sources have the expected counts by kind and by rejected scheme', () => {
    const tally: Record<string, number> = {}
    for (const { value } of forms.module_source_strings) {
      const result = resultOrMirrorError(() => parseModuleSource(value))
      const kind = isMirrorError(result)
        ? `refused ${'scheme' in result.fields ? result.fields.scheme : '?'}`
        : result.kind
      tally[kind] = (tally[kind] ?? 0) + 1
    }
    expect(tally).toEqual({
      git: 21,
      'http-archive': 4,
      registry: 3,
      local: 2,
      'refused s3': 4,
      'refused gcs': 1,
      'refused oci': 3,
      'refused tfr': 2,
      'refused ': 1,
    })
  })
})

it('rejects a registry source whose subdirectory is longer than any path in a module', () => {
  const parse = (length: number) => parseModuleSource(`acme/net/aws//${'a'.repeat(length)}`)
  expect(parse(4_096)).toMatchObject({ kind: 'registry' })
  expect(catchMirrorError(() => parse(4_097)).message).toContain('subdirectory is too long')
})
