import { expect, test } from 'vitest'
import { resolveModuleCallTarget } from '../../../../src/server/operations/warm/call-target.ts'
import { DEFAULT_REGISTRIES } from '../../../../src/terraform/protocol/default-registry.ts'

test.each([
  ['gitlab.com/acme/net/aws', { hostname: 'gitlab.com', targetSystem: 'aws' }],
  ['gitlab.com/acme/net/aws//sub', { hostname: 'gitlab.com', targetSystem: 'aws' }],
  ['git::gitlab.com/acme/net/aws', { host: 'gitlab.com', path: 'acme/net' }],
  ['github.com/acme/net/aws', { host: 'github.com', path: 'acme/net' }],
])('the module source %s without a version resolves to %j', (source, address) => {
  expect(resolveModuleCallTarget({ source, version: undefined }, DEFAULT_REGISTRIES.terraform)).toMatchObject({
    address,
  })
})
