import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from '../../../clients.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { listLoggedRequests, REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import type { FaultBehavior } from '../../../fixtures/origin/fault.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { CURRENT_PLATFORM, createWorkspace, networkMirrorConfig } from '../../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../../prerequisites.ts'

const ROUTES = ['a sidecar', 'a chain of two sidecars'] as const

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let sidecars: Record<(typeof ROUTES)[number], TestMirror>

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  const parent = opened.use(await startMirror({ origin, config: { upstream: { retries: 0 } } }))
  const first = opened.use(await startSidecarOf(parent, REGISTRY_HOST))
  sidecars = { 'a sidecar': first, 'a chain of two sidecars': opened.use(await startSidecarOf(first, REGISTRY_HOST)) }
})
afterAll(() => opened.disposeAsync())

async function publishWithArchiveFault(fault: FaultBehavior): Promise<string> {
  const provider = origin.unusedProvider()
  await origin.publish({ provider, version: '1.0.0', platforms: [CURRENT_PLATFORM] })
  origin.fault({ kind: 'archive', provider }, fault)
  return provider
}

test.each(ROUTES)(
  '%s returns 422 only to OpenTofu, and only for an archive that the parent rejected',
  async (route) => {
    const request = async (provider: string, userAgent: string) => {
      const headers = { 'user-agent': userAgent }
      const response = await sidecars[route].archive(`${REGISTRY_HOST}/${provider}`, '1.0.0', CURRENT_PLATFORM, {
        headers,
      })
      return [response.status, response.json().subcode]
    }
    const altered = await publishWithArchiveFault({ wrongBytes: true })
    expect(await request(altered, 'OpenTofu/1.11.5')).toEqual([422, 'CHECKSUM_MISMATCH'])
    expect(await request(altered, 'Terraform/1.15.5')).toEqual([502, 'CHECKSUM_MISMATCH'])
    for (const fault of [{ drop: true }, { status: 500 }, { status: 422 }] as const)
      expect(await request(await publishWithArchiveFault(fault), 'OpenTofu/1.11.5')).toEqual([502, undefined])
  },
)

describe.runIf(hasPrograms('tofu'))('tofu init', () => {
  async function init(sidecar: TestMirror, provider: string) {
    await using workspace = await createWorkspace({
      program: findPrograms('tofu')[0] ?? 'tofu',
      providers: { widget: { source: `${REGISTRY_HOST}/${provider}` } },
      cliConfig: networkMirrorConfig(sidecar.baseUrl),
      caPem: sidecar.caPem,
    })
    return await workspace.run(['init'])
  }
  const countDownloads = (sidecar: TestMirror, provider: string): number =>
    listLoggedRequests(sidecar).filter((request) => request.startsWith(`GET ${provider} 1.0.0 `)).length

  test.each(ROUTES)('through %s prints why the parent rejected an archive, and does not retry', async (route) => {
    const provider = await publishWithArchiveFault({ wrongBytes: true })
    const { code, output } = await init(sidecars[route], provider)
    expect(code).toBe(1)
    expect(output).toMatch(/422 Unprocessable Entity \(UPSTREAM_STATUS: rejected upstream\W+CHECKSUM_MISMATCH/)
    await expect.poll(() => countDownloads(sidecars[route], provider)).toBe(1)
  })

  test('through a chain of two sidecars retries an archive that the parent could not download', async () => {
    const sidecar = sidecars['a chain of two sidecars']
    const provider = await publishWithArchiveFault({ status: 500 })
    expect((await init(sidecar, provider)).output).toContain('giving up after 3 attempt(s)')
    await expect.poll(() => countDownloads(sidecar, provider)).toBe(3)
  })
})
