import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseUnpackedProviderPath } from '../../../src/terraform/protocol/mirror-directory.ts'

const PARTS = ['Registry.Terraform.io', 'DataDog', 'datadog', '1.0.0-RC1', 'linux_amd64']

test('the path of an unpacked provider ignores case, except in the version', () => {
  expect(parseUnpackedProviderPath(PARTS.join('/'))).toMatchObject({
    address: { hostname: 'registry.terraform.io', namespace: 'datadog', type: 'datadog' },
    version: '1.0.0-RC1',
    platform: { os: 'linux', arch: 'amd64' },
  })
})

test('no file name makes the parser throw, and only a path of five parts is a provider', () => {
  fc.assert(
    fc.property(fc.nat(5), fc.nat(1), fc.string({ unit: 'binary' }), (index, removed, name) => {
      const path = PARTS.toSpliced(index, removed, name).join('/')
      if (parseUnpackedProviderPath(path)) expect(path.split('/')).toHaveLength(5)
    }),
  )
})
