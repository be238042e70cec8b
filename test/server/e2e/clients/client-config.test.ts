import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import {
  type ClientConfigurationOptions,
  formatClientConfiguration,
  type TerraformOrTofu,
} from '../../../../src/terraform/protocol/client-configuration.ts'
import { SELF_SIGNED_LABEL } from '../../../fixtures/client-differences.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import {
  createMirrorWorkspace,
  listLoggedRequests,
  REGISTRY_HOST,
  requireWidgetProvider,
} from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, formatHostBlock, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

const HOST_WITH_PORT = 'ported.example.test:8443'
const OUTSIDE = 'outside.example.test'
/** The OpenTofu configuration also works for Terraform, which ignores the one option that it does not know. */
const CLIENTS: readonly TerraformOrTofu[] = ['terraform', 'tofu']

const stack = new AsyncDisposableStack()
let origin: TestOrigin
let outside: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = stack.use(await startOrigin({ hosts: [REGISTRY_HOST, HOST_WITH_PORT] }))
  await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
  await origin.publish({ provider: `${HOST_WITH_PORT}/acme/ported`, version: '1.0.0' })
  outside = stack.use(await startOrigin({ hosts: [OUTSIDE] }))
  await outside.publish({ provider: 'corp/secret', version: '0.1.0' })
  mirror = stack.use(await startMirror({ origin }))
})
afterAll(() => stack.disposeAsync())

function print(
  client: TerraformOrTofu,
  form: Pick<ClientConfigurationOptions, 'protocol' | 'direct'>,
  served: string[],
): string {
  // Includes registry.opentofu.org, so that the configuration for that host is tested too.
  const origins = [...served, 'registry.opentofu.org', '*.corp.example']
  return formatClientConfiguration({ ...form, client, baseUrl: mirror.url, origins })
}

const widget = `${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`
const secret = `${OUTSIDE}/corp/secret/0.1.0/${CURRENT_PLATFORM}`
const ported = `${HOST_WITH_PORT}/acme/ported/1.0.0/${CURRENT_PLATFORM}`

describe.skipIf(terraformAvailable() === undefined)('the output of client-config, with the real client', () => {
  test.each(CLIENTS)('the %s configuration with only a network mirror installs a provider', async (client) => {
    const cliConfig = print(client, { protocol: 'mirror', direct: false }, [REGISTRY_HOST])
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).not.toMatch(/Warning: .*CLI config/i)
    expect(await terraform.installed()).toEqual([widget])
  })

  test.each(CLIENTS)(
    'the %s configuration with `direct` uses it only for hosts that the mirror does not serve',
    async (client) => {
      const seen = listLoggedRequests(mirror).length
      // The CLI cannot override a host's address, so a host block replaces discovery for the outside host.
      // The mirrored host's block points to a closed port, so init would fail if it queried that host directly.
      const cliConfig =
        print(client, { protocol: 'mirror', direct: true }, [REGISTRY_HOST, HOST_WITH_PORT]) +
        formatHostBlock(OUTSIDE, outside.services()) +
        formatHostBlock(REGISTRY_HOST, { 'providers.v1': 'https://127.0.0.1:1/' })
      const providers = { ...requireWidgetProvider(), secret: { source: `${OUTSIDE}/corp/secret` } }
      await using terraform = await createMirrorWorkspace(mirror, { cliConfig, providers, caPem: outside.caPem })
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
      expect(await terraform.installed()).toEqual([secret, widget])
      await expect.poll(() => listLoggedRequests(mirror).length).toBeGreaterThan(seen)
    },
  )

  test('a host with a port, which network mirrors do not support, falls back to `direct`', async () => {
    const cliConfig =
      print('terraform', { protocol: 'mirror', direct: true }, [REGISTRY_HOST, HOST_WITH_PORT]) +
      formatHostBlock(HOST_WITH_PORT, origin.services(HOST_WITH_PORT))
    const providers = { ...requireWidgetProvider(), ported: { source: `${HOST_WITH_PORT}/acme/ported` } }
    await using terraform = await createMirrorWorkspace(mirror, { cliConfig, providers, caPem: origin.caPem })
    const run = await terraform.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(await terraform.installed()).toEqual([ported, widget])
  })

  test.for(
    CLIENTS.flatMap((client) => [
      { client, protocol: 'host', direct: false } as const,
      { client, protocol: 'both', direct: false } as const,
      { client, protocol: 'both', direct: true } as const,
    ]),
  )(
    'the $client configuration (setup $protocol, direct $direct) also installs from a host with a port',
    async ({ client, ...form }) => {
      const cliConfig = print(client, form, [REGISTRY_HOST, HOST_WITH_PORT])
      const providers = { ...requireWidgetProvider(), ported: { source: `${HOST_WITH_PORT}/acme/ported` } }
      await using terraform = await createMirrorWorkspace(mirror, { cliConfig, providers })
      const run = await terraform.run(['init'])
      expect(run.code, run.output).toBe(0)
      expect(await terraform.installed()).toEqual([ported, widget])
      if (form.protocol === 'host') expect(run.output).toContain(`${SELF_SIGNED_LABEL}, key ID ${origin.key.keyId}`)
    },
  )
})
