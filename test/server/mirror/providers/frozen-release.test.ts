import { expect, it } from 'vitest'
import { parsePlatform } from '../../../../src/terraform/protocol/platform.ts'
import { writeTo } from '../locked-writes.ts'
import { createParts, failureOf, freshness, newCall, widgetV1 } from '../parts-fixture.ts'

it('a platform that only a rejected republish adds fails with RELEASE_CHANGED, not a 404', async () => {
  const { upstream, releases, providerStore, clock } = createParts()
  await upstream.publish('1.0.0', { platforms: ['linux_amd64'] })
  await releases.get(widgetV1, newCall())
  await writeTo(providerStore).saveFreeze(widgetV1, {
    format: 1,
    generation: 1,
    pinnedAt: new Date(clock.now()).toISOString(),
  })

  await upstream.publish('1.0.0', { platforms: ['linux_amd64', 'darwin_arm64'], generation: 2 })
  clock.advance(freshness.freshForMs)
  const { value: known } = await releases.refresh(widgetV1, newCall())
  expect(Object.keys(known.release.platforms)).toEqual(['linux_amd64'])
  const added = releases.getPackage({ ...widgetV1, platform: parsePlatform('darwin_arm64') }, newCall())
  expect(await failureOf(added)).toMatchObject({ code: 'RELEASE_CHANGED' })
  const unknown = releases.getPackage({ ...widgetV1, platform: parsePlatform('windows_386') }, newCall())
  expect(await failureOf(unknown)).toMatchObject({ code: 'PLATFORM_NOT_FOUND' })
})
