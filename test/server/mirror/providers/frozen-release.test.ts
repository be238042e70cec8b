import { expect, it } from 'vitest'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { createLockingWriter } from '../locked-writes.ts'
import {
  captureRejection,
  createProviderTestParts,
  createTestContext,
  testFreshness,
  widgetV1ReleaseId,
} from '../parts-fixture.ts'

it('a platform that only a rejected republish adds fails with RELEASE_CHANGED, not a 404', async () => {
  const { upstream, releases, providerStore, clock } = createProviderTestParts()
  await upstream.publish('1.0.0', { platforms: ['linux_amd64'] })
  await releases.get(widgetV1ReleaseId, createTestContext())
  await createLockingWriter(providerStore).saveFreeze(widgetV1ReleaseId, {
    format: 1,
    generation: 1,
    pinnedAt: new Date(clock.now()).toISOString(),
  })

  await upstream.publish('1.0.0', { platforms: ['linux_amd64', 'darwin_arm64'], generation: 2 })
  clock.advance(testFreshness.freshForMs)
  const { value: known } = await releases.refresh(widgetV1ReleaseId, createTestContext())
  expect(Object.keys(known.release.platforms)).toEqual(['linux_amd64'])
  const added = releases.getPackage(
    { ...widgetV1ReleaseId, platform: parsePlatform('darwin_arm64') },
    createTestContext(),
  )
  expect(await captureRejection(added)).toMatchObject({ code: 'RELEASE_CHANGED' })
  const unknown = releases.getPackage(
    { ...widgetV1ReleaseId, platform: parsePlatform('windows_386') },
    createTestContext(),
  )
  expect(await captureRejection(unknown)).toMatchObject({ code: 'PLATFORM_NOT_FOUND' })
})
