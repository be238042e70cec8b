import { once } from 'node:events'
import { buffer } from 'node:stream/consumers'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { AuditLogLine } from '../../../../src/admin-api/audit.ts'
import { getAdminEndpoint, openAdminStream, readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { expectAdminSuccess, listLocallyCachedItems } from '../../fleet/fleet-client.ts'
import { LINUX_PLATFORM, TestFleet } from '../../fleet/fleet-fixture.ts'
import { startS3Server } from '../../fleet/s3-server.ts'

const PARALLEL_WARMS = 6
const PROVIDERS = ['one', 'two'].map((name) => `${REGISTRY_HOST}/acme/${name}`)

let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
  for (const provider of PROVIDERS)
    await origin.publish({ provider, version: '1.0.0', platforms: [LINUX_PLATFORM], archiveBytes: 200_000 })
})
afterEach(() => origin.reset())
afterAll(() => origin[Symbol.asyncDispose]())

async function readAudit(mirror: TestMirror, action: string): Promise<AuditLogLine[]> {
  return (await expectAdminSuccess(mirror, `GET /audit?action=${action}`)).items
}

describe('a warm that is canceled in the queue', () => {
  /** Returns the ID of a warm with a pin, which waits behind jobs that hang. */
  async function queueWarm(mirror: TestMirror): Promise<string> {
    origin.fault({ kind: 'archive' }, { hang: true })
    const body = { providers: PROVIDERS.slice(0, 1) }
    for (let count = 0; count < PARALLEL_WARMS; count++) await expectAdminSuccess(mirror, 'POST /warm', body)
    const { id } = await expectAdminSuccess(mirror, 'POST /warm', { ...body, pin: 'infra', wait: false })
    expect(await expectAdminSuccess(mirror, `GET /jobs/${id}`)).toMatchObject({ state: 'queued' })
    return id
  }

  async function expectFailureInAudit(mirror: TestMirror, id: string): Promise<void> {
    const failed = { who: 'admin-token', result: 'failed', code: 'JOB_CANCELLED', target: expect.stringContaining(id) }
    await expect.poll(() => readAudit(mirror, 'warmEnded')).toMatchObject([failed])
    expect((await readAudit(mirror, 'pin')).filter(({ result }) => result !== 'done')).toMatchObject([failed])
  }

  test('has one entry for its end, and one for its failed pin', async () => {
    await using mirror = await startMirror({ origin })
    const id = await queueWarm(mirror)
    await expectAdminSuccess(mirror, `DELETE /jobs/${id}`)
    await expectFailureInAudit(mirror, id)
  })

  test('has these entries if another replica cancels it', async () => {
    await using s3 = await startS3Server('memory')
    await using fleet = await TestFleet.open(s3)
    const owner = await fleet.start({ origin, shared: { takeoverAfter: '1s' } })
    const other = await fleet.start({ origin, shared: { takeoverAfter: '1h' } })
    const id = await queueWarm(owner)
    await expectAdminSuccess(other, `DELETE /jobs/${id}`)
    await expectFailureInAudit(owner, id)
  })

  test('has these entries if no replica has the job at that moment', async () => {
    await using s3 = await startS3Server('memory')
    await using fleet = await TestFleet.open(s3)
    const [owner, other] = [await fleet.start({ origin }), await fleet.start({ origin })]
    // A replica that cannot list the jobs takes over none.
    other.link.fault = (request) => (request === 'LIST jobs/' ? 403 : undefined)
    const id = await queueWarm(owner)
    await owner[Symbol.asyncDispose]()
    const canceled = requestAdmin(other, `/jobs/${id}`, { method: 'DELETE' })
    await expect.poll(() => fleet.read(`jobs/${id}.json`)).toContain('"isCancelled":true')
    const successor = await fleet.start({ origin, shared: { takeoverAfter: '500ms' } })
    await expectFailureInAudit(successor, id)
    await canceled
  })
})

describe('an import', () => {
  let tar: Buffer

  beforeAll(async () => {
    await using mirror = await startMirror({ origin })
    await expectAdminSuccess(mirror, 'POST /warm', { providers: PROVIDERS, wait: true })
    tar = await buffer(await openAdminStream(mirror, '/export'))
  })

  async function openUpload(mirror: TestMirror) {
    const { send, ...target } = getAdminEndpoint(mirror)
    const headers = { authorization: `Bearer ${await readAdminToken(mirror)}`, 'content-type': 'application/x-tar' }
    const request = send({ ...target, method: 'POST', path: '/admin/api/v1/import', headers, agent: false })
    return request.on('error', () => undefined).on('response', (response) => response.resume())
  }

  test('whose upload is cut off is recorded as failed, with what it added', async () => {
    await using mirror = await startMirror({ origin })
    const upload = await openUpload(mirror)
    upload.write(tar.subarray(0, tar.length - 100_000))
    await expect.poll(() => listLocallyCachedItems(mirror)).toHaveLength(1)
    upload.destroy()
    await expect.poll(() => readAudit(mirror, 'import')).toHaveLength(1)
    expect(await readAudit(mirror, 'import')).toMatchObject([{ result: 'failed', effect: 'added', versionCount: 1 }])
  })

  test.each([
    ['is not an export', () => Buffer.alloc(2_048, 'x')],
    ['is rejected long before its end', () => Buffer.alloc(4_000_000, 'x')],
    ['is a truncated export', () => tar.subarray(0, tar.length - 100_000)],
  ])('whose complete upload %s is recorded as refused', async (_, body) => {
    await using mirror = await startMirror({ origin })
    const upload = await openUpload(mirror)
    const [response] = await once(upload.end(body()), 'response')
    expect(response.statusCode).toBe(400)
    expect(await readAudit(mirror, 'import')).toMatchObject([{ result: 'refused' }])
  })
})
