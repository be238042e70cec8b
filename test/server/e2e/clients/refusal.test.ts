import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, HOST, requestsSeen } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginKey } from '../../../fixtures/origin/origin-key.ts'
import { registryArchivePath, registryConfig } from '../../../fixtures/registry-client.ts'
import { CLIENT, CURRENT_PLATFORM, terraformAvailable } from '../../../fixtures/terraform-cli.ts'

/* Clients print only the status line of a refusal, so that line must say what is wrong. */

const PROVIDER = 'acme/forged'
const providers = { forged: { source: `${HOST}/${PROVIDER}` } }

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin()
  await origin.publish({ provider: PROVIDER, version: '1.0.0', listedKeys: [await createOriginKey()] })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

test('OpenTofu gets a refused archive as 422, which it does not repeat, and all others get it as 502', async () => {
  for (const path of [
    mirror.archivePath(PROVIDER, '1.0.0', CURRENT_PLATFORM),
    registryArchivePath(PROVIDER, '1.0.0', CURRENT_PLATFORM),
  ]) {
    for (const [userAgent, status] of [
      ['OpenTofu/1.11.5', 422],
      ['Terraform/1.15.5', 502],
      ['Go-http-client/1.1', 502],
    ] as const) {
      const answer = await mirror.ask(path, { headers: { 'user-agent': userAgent } })
      expect([answer.status, answer.json().code]).toEqual([status, 'SIGNATURE_INVALID'])
    }
  }
  const document = await mirror.version(PROVIDER, '1.0.0', { headers: { 'user-agent': 'OpenTofu/1.11.5' } })
  expect(document.status).toBe(502)
})

describe.skipIf(terraformAvailable() === undefined)('the client tells the person at the terminal', () => {
  test.each([
    ['a network mirror', undefined],
    ['a registry', () => registryConfig(mirror.url)],
  ])('which signature is wrong, behind %s', async (_protocol, cliConfig) => {
    await using terraform = await createMirrorWorkspace(mirror, {
      providers,
      ...(cliConfig === undefined ? {} : { cliConfig: cliConfig() }),
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    expect(run.output.replaceAll(/\s+/g, ' ')).toContain('SIGNATURE_INVALID: the signature of SHA256SUMS')
  })

  test('which bytes are wrong, and asks for the archive only once', async () => {
    await origin.publish({ provider: 'acme/altered', version: '1.0.0' })
    using _ = origin.fault({ kind: 'archive', provider: 'acme/altered' }, { wrongBytes: true })
    await using terraform = await createMirrorWorkspace(mirror, {
      providers: { altered: { source: `${HOST}/acme/altered` } },
    })
    const run = await terraform.run(['init'])
    expect(run.code).toBe(1)
    // Terraform shows only the number of the status.
    expect(run.output).toMatch(CLIENT?.product === 'OpenTofu' ? /422 .*\(CHECKSUM_MISMATCH: / : /\b502\b/)
    expect(requestsSeen(mirror).filter((request) => request.startsWith('GET acme/altered 1.0.0 '))).toHaveLength(1)
  })
})
