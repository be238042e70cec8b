import { describe, expect, it } from 'vitest'
import type { PackageId } from '../../../../src/server/cache/item-name.ts'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  flushEventLoop,
  type ProviderTestParts,
  VERSION_1_0_0,
  widgetProviderAddress,
} from '../parts-fixture.ts'
import { originUnreachableError } from '../scripted-upstream.ts'

const linux: PackageId = {
  address: widgetProviderAddress,
  version: VERSION_1_0_0,
  platform: parsePlatform('linux_amd64'),
}

async function published(options: Parameters<typeof createProviderTestParts>[0] = {}): Promise<ProviderTestParts> {
  const parts = createProviderTestParts(options)
  await parts.upstream.publish('1.0.0')
  return parts
}

function obtain({ archives }: ProviderTestParts, cancelSignal: AbortSignal) {
  return archives.get(linux, { context: { ...createTestContext(), cancelSignal } })
}

/** Never responds, and records the abort reason. */
function hanging() {
  const reasons: unknown[] = []
  const wait = (signal: AbortSignal): Promise<never> =>
    new Promise((_, reject) =>
      signal.addEventListener('abort', () => {
        reasons.push(signal.reason)
        reject(signal.reason)
      }),
    )
  return { reasons, wait }
}

describe('an archive that a job fetches', () => {
  it('an archive that a job fetched is cached, and needs no origin request the next time', async () => {
    const parts = await published()
    const { signal } = new AbortController()
    const { value, outcome } = await obtain(parts, signal)
    expect([outcome, value.digest]).toEqual(['miss', parts.upstream.digest('1.0.0', 'linux_amd64')])
    const { requests } = parts.upstream
    const before = requests.length
    expect(await obtain(parts, signal)).toMatchObject({ outcome: 'hit', value: { digest: value.digest } })
    expect(requests.length).toBe(before)
  })

  it('an archive download reports its progress to the job', async () => {
    const parts = await published()
    const gate = Promise.withResolvers<void>()
    const reports: unknown[] = []
    parts.upstream.toChunks = (bytes) => slowly(bytes, gate.promise)
    const done = parts.archives.get(linux, {
      context: { ...createTestContext(), cancelSignal: new AbortController().signal },
      onProgress: (arrived) => {
        if (arrived.bytes === 0) return
        reports.push({ ...arrived })
        gate.resolve()
      },
    })
    await done
    expect(reports[0]).toEqual({ bytes: 10, size: 30 })
  })
})

/** Ten bytes, and the rest when the gate opens. */
function slowly(bytes: Buffer, gate: Promise<void>) {
  const chunks = async function* () {
    yield { kind: 'bytes', bytes: bytes.subarray(0, 10) } as const
    await gate
    yield { kind: 'bytes', bytes: bytes.subarray(10) } as const
  }
  return chunks() as unknown as Iterable<never>
}

describe('a canceled job', () => {
  for (const step of ['beforeVersions', 'beforeRelease', 'beforeArchive'] as const) {
    it(`canceling a job aborts an origin request that no one else needs: ${step.slice('before'.length)}`, async () => {
      const blobs = new MemoryBlobStore()
      const parts = await published({ blobs })
      const { reasons, wait } = hanging()
      parts.upstream[step] = (...args: unknown[]) => wait(args.at(-1) as AbortSignal)
      const leaving = new AbortController()
      const outcome = captureRejection(obtain(parts, leaving.signal))
      await expect.poll(() => parts.upstream.requests.length).toBeGreaterThan(0)
      await flushEventLoop()
      const reason = new Error('cancelled')
      leaving.abort(reason)
      expect(await outcome).toBe(reason)
      await parts.archives.idle()
      expect(reasons).toEqual([reason])

      // The next request starts over, and the cancellation does not count as an origin failure.
      parts.upstream[step] = () => undefined
      expect(await obtain(parts, new AbortController().signal)).toMatchObject({ outcome: 'miss' })
    })
  }

  it('canceling a job does not abort a download that a client has joined', async () => {
    const parts = await published()
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeArchive = () => gate.promise
    const leaving = new AbortController()
    const job = captureRejection(obtain(parts, leaving.signal))
    const client = parts.archives.open(linux, createTestContext())
    await flushEventLoop()
    leaving.abort(new Error('cancelled'))
    expect(await job).toMatchObject({ message: 'cancelled' })
    gate.resolve()
    const { value, outcome } = await client
    expect(outcome).toBe('coalesced')
    await value[Symbol.asyncDispose]()
    expect(parts.upstream.count('archive')).toBe(1)
  })

  it('canceling a job does not abort a download that a client started', async () => {
    const parts = await published()
    const gate = Promise.withResolvers<void>()
    parts.upstream.beforeArchive = () => gate.promise
    const client = parts.archives.open(linux, createTestContext())
    await flushEventLoop()
    const leaving = new AbortController()
    const job = captureRejection(obtain(parts, leaving.signal))
    await flushEventLoop()
    leaving.abort(new Error('cancelled'))
    await job
    gate.resolve()
    await using _ = (await client).value
    expect(parts.upstream.count('archive')).toBe(1)
  })
})

it('the digest of an archive is known without downloading it', async () => {
  const parts = await published()
  expect(await parts.archives.getDigest(linux, createTestContext())).toBe(parts.upstream.digest('1.0.0', 'linux_amd64'))
  expect(parts.upstream.count('archive')).toBe(0)
  parts.upstream.beforeVersions = () => Promise.reject(originUnreachableError())
  const other = { ...linux, address: { ...widgetProviderAddress, type: 'other' } }
  expect(await captureRejection(parts.archives.getDigest(other, createTestContext()))).toMatchObject({
    code: 'UPSTREAM_UNREACHABLE',
  })
})
