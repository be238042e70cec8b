import fc from 'fast-check'
import { expect, test } from 'vitest'
import { addUrlSecrets, redactSecrets, redactSource, redactUrl, redactUrlsInText } from '../../src/base/redaction.ts'

test.each([
  'https://releases.hashicorp.com/terraform-provider-google-beta/6.14.1/terraform-provider-google-beta_6.14.1_darwin_arm64.zip',
  'https://github.com/internationalbusinessmachines/terraform-provider-ibm/releases/download/v1.0.0-beta1/x_SHA256SUMS.72D7468F.sig',
  'https://registry.example:8443/v1/providers/acme/widget/0.0.0-20240101120000-abcdef123456/download/linux/amd64',
  'https://files.example/0b7c7f5e-3d0a-4f2e-9d55-8a4c52c1f0aa/widget.zip',
  'https://files.example/@acme/widget@1.0.0/sha256:abc/widget.zip',
  'https://git.example:7990/scm/~me@corp.example/net.git',
])('redactUrl leaves %s unchanged', (url) => {
  expect(redactUrl(url)).toBe(url)
})

test.each([
  ['https://user:secret@files.example/widget.zip?token=secret#secret', 'https://files.example/widget.zip'],
  ['https://archive.example/v1/object/dmF1bHQ6djE6cGF0aCBzZWNyZXQ', 'https://archive.example/v1/object/…'],
  ['https://files.example/s/8f14e45fceea167a5a36dedd4bea2543/widget.zip', 'https://files.example/s/…/widget.zip'],
  [
    'https://files.example/eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.TJVA95-OrM_7E2cB/a.zip',
    'https://files.example/…/a.zip',
  ],
  [`https://files.example/${'a'.repeat(200)}/a.zip`, 'https://files.example/…/a.zip'],
  ['https://mirror.example/tf/t/correct-horse-battery-staple/releases/a', 'https://mirror.example/tf/t/…/releases/a'],
  ['https://registry.example/ci:secret@files.example/a.zip', 'https://registry.example/…@files.example/a.zip'],
  ['https://files.example/a.zip?as=me@corp.example', 'https://files.example/a.zip'],
  ['https://[', '(invalid URL)'],
])('redactUrl removes the secrets from %s', (url, shown) => {
  expect(redactUrl(url)).toBe(shown)
})

test.each([
  'https://nexus:8081/repo/@acme/net.zip',
  'https://nexus:8081/vpc@1.0.0.zip//sub',
  'https://files.example/vpc@latest.zip',
  'https://files.example/vpc@v1.2.3/net.zip',
  'git::https://git.example/scm/~firstname.lastname/net.git//modules/vpc',
  'git::https://git.example:7990/scm/~me@corp.example/net.git',
  'git::file:///srv/git/net.git',
  'git@git.example:acme/net.git',
  'git::org-1234567@git.example:net.git',
  'github.com/acme/net@main',
  'https://cdn.example/gh/acme/net@main/net.zip',
  'git::https://git.example:8443/acme/net.git//envs/a@eu/vpc',
  'git::ssh://bitbucket:7999/~jo@corp.example/net.git',
  'acme/net/aws',
  '../my modules/net',
  '/login',
])('the source %s stays readable, with and without a ref', (source) => {
  for (const query of ['', '?ref=pkg@1.0', '?depth=1&ref=@acme/net@1.0'])
    expect(redactSource(source + query)).toBe(source)
})

test.each([
  ['https://ci:pw@files.example/vpc@6.0.zip', 'https://files.example/vpc@6.0.zip'],
  ['https://minio:9000/net.zip?as=me@corp.example&signature=secret', 'https://minio:9000/net.zip'],
  ['https://first.last:123/word@git.example/net.git', 'https://…@git.example/net.git'],
  ['git::https://ci:1/~word@git.example/net.git', 'git::https://…@git.example/net.git'],
  ['https://ci:123/pass?word=1@git.example/net.git', 'https://…'],
  ['https://files.example?as=me@corp.example/x&signature=secret', 'https://…'],
  ['git::ssh://git@git.example:2222/acme/net.git', 'git::ssh://git.example:2222/acme/net.git'],
  ['git::https://ci:pass/word@gitlab/acme/net.git', 'git::https://…@gitlab/acme/net.git'],
  ['git::https://ci:123/word@10.0.0.1/net.git?ref=v1', 'git::https://…@10.0.0.1/net.git?…'],
  ['ci:pass/word@git.example/net.git', '…@git.example/net.git'],
  [`https://ci:a/b@files.example/${'aB3'.repeat(5)}/net.zip`, 'https://…@files.example/…/net.zip'],
  ['token@git.example/net.git', '…@git.example/net.git'],
])('the source %s is shown as %s', (source, shown) => {
  expect(redactSource(source)).toBe(shown)
})

test('unescaped credentials are hidden, even if they look like a domain name and a path, or like a query', () => {
  const unit = fc.constantFrom(
    'Z',
    '7',
    '/',
    '\\',
    '?',
    '=',
    '#',
    '@',
    ':',
    '%',
    '+',
    ' ',
    '.',
    '?Z=',
    'Z'.repeat(1_000),
  )
  const parts = fc.tuple(
    fc.constantFrom('', 'https://', 'git::https://', 'git::ssh://', 's3::https://'),
    fc.constantFrom('Z'.repeat(20), 'ci:', 'first.last:Z', 'Z.Z:7/Z', 'Z.Z/Z', 'Z:7/Z', 'me@corp.example:Z'),
    fc.string({ unit, minLength: 1 }).filter((secret) => !secret.includes('://')),
    fc.constantFrom('@git.example/net.git', '@gitlab:8443/net.git', '@10.0.0.1/net.git', 'Z@gitlab/net.git'),
    fc.constantFrom('', '?ref=v1', '?token=Z@7'),
  )
  fc.assert(
    fc.property(parts, (each) => !/[z7]/i.test(redactSource(each.join('')))),
    { numRuns: 2_000 },
  )
})

test('the password of a malformed link is hidden, both as written and after the link is resolved', () => {
  const unit = fc.constantFrom('Z', '7', '/', '\\', '?', '=', '#', '@', ':', '%', '+', '.Z')
  const link = fc.record({
    start: fc.constantFrom('https:/', 'https:', 'https//', 'https:\\', 'htps:/', '://', '/', './', 'https://https://'),
    password: fc.string({ unit }).map((rest) => `Z${rest}`),
    end: fc.constantFrom('files.example', 'files.example/net.zip', 'gitlab:8443/net.git?ref=v1'),
  })
  fc.assert(
    fc.property(link, ({ start, password, end }) => {
      const written = `${start}ci:${password}@${end}`
      const resolved = URL.parse(written, 'https://registry.example/v1/download') ?? written
      const shown = [redactUrl(resolved), redactSource(String(resolved)), redactSource(written)]
      if (start.startsWith('https:')) shown.push(redactUrlsInText(`see ${written} now`))
      expect(shown.join(' ')).not.toMatch(/[z7](?<!net\.z)/i)
    }),
    { numRuns: 2_000 },
  )
})

test.each(['ci:secret@files.example/a.zip', 'ci:a/secret@files.example'])(
  'the password of %s is hidden, although its user reads as a scheme',
  (link) => expect(redactUrl(link)).not.toContain('secret'),
)

test('a plain word in a configured path is hidden only there, and a possible token everywhere', () => {
  addUrlSecrets('https://nexus.example/terraform/k3y-of-ci/v1/', (part) => part !== 'v1')
  expect(redactUrl('https://nexus.example/terraform/k3y-of-ci/v1/a')).toBe('https://nexus.example/…/…/v1/a')
  expect(redactUrl('https://cdn.example/terraform/k3y-of-ci/a')).toBe('https://cdn.example/terraform/…/a')
  expect(redactSecrets('next=%2Fk3y-of-ci%2Fv1')).toBe('next=%2F…%2Fv1')
  expect(redactSecrets('terraform: k3y-of-ci has expired')).toBe('terraform: … has expired')
})
