import { describe, expect, test } from 'vitest'
import {
  type ClientConfigurationOptions,
  formatClientConfiguration,
} from '../../../src/terraform/protocol/client-configuration.ts'

function format(options: Partial<ClientConfigurationOptions>): string {
  return formatClientConfiguration({
    client: 'terraform',
    protocol: 'mirror',
    direct: false,
    baseUrl: 'https://mirror.example/',
    origins: ['registry.terraform.io', 'registry.opentofu.org'],
    ...options,
  })
}

function withoutComments(text: string): string {
  return text.replaceAll(/^ *#.*\n/gm, '')
}

describe('the generated CLI configuration', () => {
  test('makes the network mirror the only source of providers', () => {
    expect(format({})).toBe(
      'provider_installation {\n  network_mirror {\n    url = "https://mirror.example/providers/"\n  }\n  direct { exclude = ["*/*/*"] }\n}\n',
    )
  })

  test('excludes mirrored registries from the direct block, so that clients do not query them', () => {
    expect(format({ direct: true })).toContain(
      '  direct {\n    exclude = ["registry.terraform.io/*/*", "registry.opentofu.org/*/*"]\n  }\n',
    )
  })

  test('sets trust_all_hashes only for OpenTofu with registry.opentofu.org', () => {
    expect(format({ client: 'tofu' })).toContain('trust_all_hashes = true')
    expect(format({ client: 'tofu', origins: ['registry.acme.example'] })).not.toContain('trust_all_hashes')
    expect(format({ client: 'terraform' })).not.toContain('trust_all_hashes')
  })

  test('lists both providers.v1 and modules.v1 in every host block', () => {
    const text = format({ protocol: 'host', baseUrl: 'https://mirror.example/behind/' })
    expect(withoutComments(text)).not.toContain('provider_installation')
    for (const host of ['registry.terraform.io', 'registry.opentofu.org']) {
      expect(text).toContain(
        `host "${host}" {\n  services = {\n    "providers.v1" = "https://mirror.example/behind/v1/providers/${host}/"\n` +
          `    "modules.v1"   = "https://mirror.example/behind/v1/modules/${host}/"\n  }\n}\n`,
      )
    }
    expect(text).toMatch(/# .*undocumented/)
    expect(format({ protocol: 'host', client: 'tofu' })).toContain('"tofu providers lock"')
  })

  test("has credentials for the mirror's host with and without its port, for Terragrunt", () => {
    const labels = (baseUrl: string) => format({ baseUrl, token: 't' }).match(/(?<=^credentials ").*(?=")/gm)
    expect(labels('https://mirror.example:8443/')).toEqual(['mirror.example:8443', 'mirror.example'])
    expect(labels('https://mirror.example/')).toEqual(['mirror.example'])
  })

  test('has both the network_mirror block and host blocks when both protocols are chosen', () => {
    const text = format({ protocol: 'both' })
    expect(text).toMatch(/^# With both protocols.*\n#.*unsigned providers/)
    expect(text).toContain(`${format({ protocol: 'mirror' })}\n${format({ protocol: 'host' })}`)
  })

  describe('an origin with a port, which a network mirror cannot serve', () => {
    const origins = ['registry.terraform.io', 'registry.acme.example:8443']

    test('an origin with a port is left to direct installation, with a comment that says why', () => {
      const text = format({ origins, direct: true })
      expect(text).toMatch(/^# registry\.acme\.example:8443: .*needs a host block/)
      expect(text).toContain('/providers/"\n    exclude = ["registry.acme.example:8443/*/*"]\n')
      expect(text).toContain('direct {\n    exclude = ["registry.terraform.io/*/*"]\n')
    })

    test('with both protocols, an origin with a port goes through its host block', () => {
      const text = format({ origins, protocol: 'both' })
      expect(text).toContain('direct {\n    include = ["registry.acme.example:8443/*/*"]\n')
      expect(text).toContain('host "registry.acme.example:8443" {')
    })
  })

  test('mentions wildcard origins only in comments, because clients reject them', () => {
    const origins = ['registry.terraform.io', '*.corp.example']
    for (const options of [{ direct: true }, { protocol: 'host' }, { protocol: 'both', direct: true }] as const) {
      const text = format({ ...options, origins })
      expect(text).toMatch(/# .*\*\.corp\.example/)
      expect(withoutComments(text)).not.toContain('corp.example')
    }
    // The list is omitted, because an empty one means the same.
    expect(withoutComments(format({ direct: true, origins: ['*.corp.example'] }))).toContain('  direct {\n  }\n')
  })

  test('writes internationalized hosts as Unicode in labels and as punycode in URLs', () => {
    const text = format({ protocol: 'both', direct: true, origins: ['xn--bcher-kva.example'] })
    expect(text).toContain('exclude = ["bücher.example/*/*"]')
    expect(text).toContain('host "bücher.example" {')
    expect(text).toContain('https://mirror.example/v1/providers/xn--bcher-kva.example/')
  })
})
