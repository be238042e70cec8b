import { describe, expect, it } from 'vitest'
import { addDefaultOriginToPath } from '../../../../src/server/http/routes/default-origin.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'

const ORIGIN = parseHostname('registry.example.test:8443')
const DIGEST = 'a'.repeat(64)

const PROVIDER_PATHS = [
  'acme/widget/versions',
  'acme/widget/1.0.0',
  'acme/widget/1.0.0/download/linux/amd64',
  `acme/widget/1.0.0/checksums/${DIGEST}/SHA256SUMS`,
  'acme/widget/1.0.0/archives/linux_amd64/widget.zip',
].map((path) => ['/v1/providers/', path] as const)

const MODULE_PATHS = [
  'acme/net/aws/versions',
  'acme/net/aws/1.0.0/download',
  'acme/net/aws/1.0.0/archive/module.tar.gz',
  `acme/net/aws/1.0.0/archives/${DIGEST}/module.tar.gz`,
].map((path) => ['/v1/modules/', path] as const)

describe.each([...PROVIDER_PATHS, ...MODULE_PATHS])('the registry path %s%s', (base, path) => {
  it('gets the default origin inserted if it names no origin', () => {
    expect(addDefaultOriginToPath(base + path, () => ORIGIN)).toBe(`${base}registry.example.test%3A8443/${path}`)
  })

  it.each(['registry.terraform.io', 'localhost', 'host.example:8443'])(
    'is unchanged if it already names the origin %s',
    (host) => {
      expect(addDefaultOriginToPath(`${base}${host}/${path}`, () => ORIGIN)).toBe(`${base}${host}/${path}`)
    },
  )
})

it.each([
  '/',
  '/providers/registry.example.test/acme/widget/index.json',
  '/v1/providers/registry.example.test/acme/widget',
  '/v1/providers/acme/widget',
  '/v1/modules/acme/net/aws',
  '/v1/modules/acme/net/aws/1.0.0',
])('%s is not a registry protocol path, so no default origin is added', (path) => {
  expect(addDefaultOriginToPath(path, () => ORIGIN)).toBe(path)
})
