import { describe, expect, test } from 'vitest'
import { formatItemArgument, parseItemArgument } from '../../src/operator/item-argument.ts'

const aws = { kind: 'provider', path: ['hashicorp', 'aws'] }
const vpc = { kind: 'module', path: ['terraform-aws-modules', 'vpc', 'aws'] }

describe('parseItemArgument', () => {
  test.each([
    [['hashicorp/aws'], aws],
    [['HashiCorp/AWS'], aws],
    [['hashicorp/aws', '5.100.0'], { ...aws, version: '5.100.0' }],
    [['hashicorp/aws@5.100.0'], { ...aws, version: '5.100.0' }],
    [['hashicorp/aws', '5.100.0', 'linux_amd64'], { ...aws, version: '5.100.0', platform: 'linux_amd64' }],
    [
      ['registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64'],
      { ...aws, origin: 'registry.terraform.io', version: '5.100.0', platform: 'linux_amd64' },
    ],
    [['localhost:8443/hashicorp/aws'], { ...aws, origin: 'localhost:8443' }],
    [['terraform-aws-modules/vpc/aws', '5.1.0'], { ...vpc, version: '5.1.0' }],
    [['registry.terraform.io/terraform-aws-modules/vpc/aws'], { ...vpc, origin: 'registry.terraform.io' }],
  ])('parses the item arguments %j', (args, item) => {
    expect(parseItemArgument(args)).toEqual(item)
  })

  test.each([
    [['aws'], 'expected [HOST/]NAMESPACE/TYPE'],
    [['a/b/c/d/e'], 'expected [HOST/]NAMESPACE/TYPE'],
    [[''], 'expected [HOST/]NAMESPACE/TYPE'],
    [['hashicorp/a.b'], "a provider's type"],
    [['1.2.3.4/hashicorp/aws'], 'not a host name'],
    [['terraform-aws-modules/vpc/aws', '5.1.0', 'linux_amd64'], 'modules have no platforms'],
    [['hashicorp/aws', '1.0.0', 'linux_amd64', 'more'], 'got 4 arguments'],
  ])('rejects the item arguments %j as a usage error', (args, reason) => {
    expect(() => parseItemArgument(args)).toThrow(
      expect.objectContaining({ exitCode: 2, message: expect.stringContaining(reason) }),
    )
  })

  test.each([
    'registry.terraform.io/hashicorp/aws 5.100.0 linux_amd64',
    'hashicorp/aws 5.100.0',
    'acme.example/a/b/c 1.0.0',
  ])('the item name %s is unchanged after parsing and formatting', (text) => {
    expect(formatItemArgument(parseItemArgument([text]))).toBe(text)
  })
})
