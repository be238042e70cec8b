import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, listLoggedRequests, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { registryArchivePath, registryCliConfig } from '../../../fixtures/registry-client.ts'
import { CLIENT_UNDER_TEST, CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/** Clients print only the status line of a rejection, so that line must say what is wrong. */

const PROVIDER = 'acme/forged'
const providers = { forged: { source: `${REGISTRY_HOST}/${PROVIDER}` } }

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: PROVIDER, version: '1.0.0', listedKeys: [await createOriginSigningKey()] })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

test('a rejected archive returns 422 to OpenTofu, which then does not retry, and 502 to other clients', async () => {
  for (const path of [
    mirror.archivePath(PROVIDER, '1.0.0', CURRENT_PLATFORM),
    registryArchivePath(PROVIDER, '1.0.0', CURRENT_PLATFORM),
  ]) {
    for (const [userAgent, status] of [
      ['OpenTofu/1.11.5', 422],
      ['Terraform/1.15.5', 502],
      ['Go-http-client/1.1', 502],
    ] as const) {
      const response = await mirror.request(path, { headers: { 'user-agent': userAgent } })
      expect([response.status, response.json().code]).toEqual([status, 'SIGNATURE_INVALID'])
    }
  }
  const metadata = await mirror.version(PROVIDER, '1.0.0', { headers: { 'user-agent': 'OpenTofu/1.11.5' } })
  expect(metadata.status).toBe(502)
})

describe.skipIf(terraformAvailable() === undefined)("the client's error output", () => {
  test.each([
    ['a network mirror', undefined],
    ['a registry', () => registryCliConfig(mirror.url)],
  ])('init reports the invalid signature when it uses the mirror as %s', async (_protocol, cliConfig) => {
    await using terraform = await createMirrorWorkspace(mirror, {
      providers,
      ...(cliConfig === undefined ? {} : { cliConfig: cliConfig() }),
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output.replaceAll(/\s+/g, ' ')).toContain('SIGNATURE_INVALID: the signature of SHA256SUMS')
  })

  test('init reports an error for a tampered archive, and requests the archive only once', async () => {
    await origin.publish({ provider: 'acme/altered', version: '1.0.0' })
    using _ = origin.fault({ kind: 'archive', provider: 'acme/altered' }, { wrongBytes: true })
    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { altered: { source: `${REGISTRY_HOST}/acme/altered` } },
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    // Terraform shows only the status code.
    expect(run.output).toMatch(CLIENT_UNDER_TEST?.product === 'OpenTofu' ? /422 .*\(CHECKSUM_MISMATCH: / : /\b502\b/)
    expect(listLoggedRequests(mirror).filter((request) => request.startsWith('GET acme/altered 1.0.0 '))).toHaveLength(
      1,
    )
  })
})
