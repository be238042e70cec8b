import { describe, expect, it } from 'vitest'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  gadgetProviderAddress,
  type ProviderTestParts,
  VERSION_1_0_0,
  widgetProviderAddress,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'
import { ScriptedProviderUpstream, sha256OfBytes } from '../scripted-upstream.ts'

const platform = parsePlatform('linux_amd64')
const bytes = Buffer.from('the same program at two registries')
const digest = sha256OfBytes(bytes)
const key = await createOriginSigningKey()

/** Publishes the same bytes as an unsigned widget and a signed gadget. The safety check rejects every zip. */
async function publishBoth(): Promise<{
  parts: ProviderTestParts
  asked: string[]
  unsigned: ScriptedProviderUpstream
}> {
  const [unsigned, signed, asked] = [new ScriptedProviderUpstream(), new ScriptedProviderUpstream(), [] as string[]]
  await unsigned.publish('1.0.0', { bytes: () => bytes })
  await signed.publish('1.0.0', { bytes: () => bytes, key })
  const findUnsafeEntry = async (path: string) => {
    asked.push(path)
    return 'an entry has a path outside the directory'
  }
  const upstreamFor = (host: string) => (host === gadgetProviderAddress.hostname ? signed : unsigned)
  return { parts: createProviderTestParts({ upstreamFor, findUnsafeEntry }), asked, unsigned }
}

async function open({ archives }: ProviderTestParts, address: typeof widgetProviderAddress): Promise<number> {
  await using blob = (await archives.open({ address, version: VERSION_1_0_0, platform }, createTestContext())).value
  return blob.size
}

it('an unsigned archive that cannot be read from disk is a storage error, not an unsafe archive', async () => {
  const upstream = new ScriptedProviderUpstream()
  await upstream.publish('1.0.0', { bytes: () => bytes })
  const findUnsafeEntry = () => Promise.reject(Object.assign(new Error('EIO: i/o error'), { code: 'EIO' }))
  const parts = createProviderTestParts({ upstreamFor: () => upstream, findUnsafeEntry })
  expect(await captureRejection(open(parts, widgetProviderAddress))).toMatchObject({ code: 'STORAGE_FAILED' })
})

describe('an unsafe archive', () => {
  it('an unsigned archive that is unsafe to unpack is rejected, and neither stored nor frozen', async () => {
    const { parts } = await publishBoth()
    const error = await captureRejection(open(parts, widgetProviderAddress))
    expect(error).toMatchObject({
      code: 'ARCHIVE_UNSAFE',
      fields: { reason: 'an entry has a path outside the directory' },
    })
    expect(error.message).toContain('linux_amd64')
    expect(await parts.blobs.stat(digest)).toBeUndefined()
    expect(await parts.providerStore.find(widgetV1ReleaseId)).toMatchObject({ frozen: undefined, archives: new Map() })
  })

  it('a signed archive is not checked for unsafe entries', async () => {
    const { parts, asked } = await publishBoth()
    expect(await open(parts, gadgetProviderAddress)).toBe(bytes.length)
    expect(asked).toEqual([])
  })

  it('rejecting an unsafe archive keeps its blob if a signed package has the same bytes', async () => {
    const { parts, unsigned } = await publishBoth()
    unsigned.beforeArchive = async () => {
      await open(parts, gadgetProviderAddress)
    }
    expect(await captureRejection(open(parts, widgetProviderAddress))).toMatchObject({ code: 'ARCHIVE_UNSAFE' })
    expect(await parts.blobs.stat(digest)).toBeDefined()
    const { archives } = await parts.providerStore.find(widgetV1ReleaseId)
    expect(archives.get(formatPlatform(platform))).toBeUndefined()
  })

  it('an unsigned archive is rejected if it cannot be checked for unsafe entries', async () => {
    const blobs = new MemoryBlobStore()
    blobs.localFile = async () => undefined
    const parts = createProviderTestParts({ blobs })
    await parts.upstream.publish('1.0.0')
    expect(await captureRejection(open(parts, widgetProviderAddress))).toMatchObject({ code: 'STORAGE_FAILED' })
    expect((await parts.providerStore.find(widgetV1ReleaseId)).archives.size).toBe(0)
  })
})
