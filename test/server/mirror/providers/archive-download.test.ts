import { describe, expect, it } from 'vitest'
import { formatPlatform, parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { createOriginKey } from '../../../fixtures/origin/origin-key.ts'
import { MemoryBlobStore } from '../../store/memory/memory-blob-store.ts'
import { createParts, failureOf, gadget, newCall, type TestParts, v1, widget, widgetV1 } from '../parts-fixture.ts'
import { ScriptedUpstream, sha256 } from '../scripted-upstream.ts'

const platform = parsePlatform('linux_amd64')
const bytes = Buffer.from('the same program at two registries')
const digest = sha256(bytes)
const key = await createOriginKey()

/** Publishes the same bytes as an unsigned widget and a signed gadget. The safety check rejects every zip. */
async function publishBoth(): Promise<{ parts: TestParts; asked: string[]; unsigned: ScriptedUpstream }> {
  const [unsigned, signed, asked] = [new ScriptedUpstream(), new ScriptedUpstream(), [] as string[]]
  await unsigned.publish('1.0.0', { bytes: () => bytes })
  await signed.publish('1.0.0', { bytes: () => bytes, key })
  const findUnsafeEntry = async (path: string) => {
    asked.push(path)
    return 'an entry has a path outside the directory'
  }
  const upstreamFor = (host: string) => (host === gadget.hostname ? signed : unsigned)
  return { parts: createParts({ upstreamFor, findUnsafeEntry }), asked, unsigned }
}

async function open({ archives }: TestParts, address: typeof widget): Promise<number> {
  await using blob = (await archives.open({ address, version: v1, platform }, newCall())).value
  return blob.size
}

it('an unsigned archive that cannot be read from disk is a storage error, not an unsafe archive', async () => {
  const upstream = new ScriptedUpstream()
  await upstream.publish('1.0.0', { bytes: () => bytes })
  const findUnsafeEntry = () => Promise.reject(Object.assign(new Error('EIO: i/o error'), { code: 'EIO' }))
  const parts = createParts({ upstreamFor: () => upstream, findUnsafeEntry })
  expect(await failureOf(open(parts, widget))).toMatchObject({ code: 'STORAGE_FAILED' })
})

describe('an unsafe archive', () => {
  it('an unsigned archive that is unsafe to unpack is rejected, and neither stored nor frozen', async () => {
    const { parts } = await publishBoth()
    const error = await failureOf(open(parts, widget))
    expect(error).toMatchObject({
      code: 'ARCHIVE_UNSAFE',
      fields: { reason: 'an entry has a path outside the directory' },
    })
    expect(error.message).toContain('linux_amd64')
    expect(await parts.blobs.stat(digest)).toBeUndefined()
    expect(await parts.providerStore.find(widgetV1)).toMatchObject({ frozen: undefined, archives: new Map() })
  })

  it('a signed archive is not checked for unsafe entries', async () => {
    const { parts, asked } = await publishBoth()
    expect(await open(parts, gadget)).toBe(bytes.length)
    expect(asked).toEqual([])
  })

  it('rejecting an unsafe archive keeps its blob if a signed package has the same bytes', async () => {
    const { parts, unsigned } = await publishBoth()
    unsigned.beforeArchive = async () => {
      await open(parts, gadget)
    }
    expect(await failureOf(open(parts, widget))).toMatchObject({ code: 'ARCHIVE_UNSAFE' })
    expect(await parts.blobs.stat(digest)).toBeDefined()
    const { archives } = await parts.providerStore.find(widgetV1)
    expect(archives.get(formatPlatform(platform))).toBeUndefined()
  })

  it('an unsigned archive is rejected if it cannot be checked for unsafe entries', async () => {
    const blobs = new MemoryBlobStore()
    blobs.localFile = async () => undefined
    const parts = createParts({ blobs })
    await parts.upstream.publish('1.0.0')
    expect(await failureOf(open(parts, widget))).toMatchObject({ code: 'STORAGE_FAILED' })
    expect((await parts.providerStore.find(widgetV1)).archives.size).toBe(0)
  })
})
