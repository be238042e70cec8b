import { describe, expect, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'

const provider = 'acme/widget'
const platforms = ['linux_amd64']

describe.concurrent('a version list request during a slow first discovery', () => {
  test.each([
    ['is used if discovery confirms its URL', '/v1/providers/', 200],
    ['is dropped if discovery names another URL', '/elsewhere/', 404],
  ])('a speculatively requested version list %s', async (_name, service, status) => {
    await using origin = await startOrigin()
    await origin.publish({ provider, version: '1.0.0', platforms })
    await using mirror = await startMirror({ origin })
    const guessed = origin.until(() => origin.count(`versions ${provider}`) > 0)
    origin.fault({ kind: 'discovery' }, { until: guessed, body: JSON.stringify({ 'providers.v1': service }) })
    const [response] = await Promise.all([mirror.index(provider), guessed])
    expect(response.status).toBe(status)
    expect(origin.count(`versions ${provider}`)).toBe(1)
  })
})

describe.concurrent('checksum requests while the download metadata is slow', () => {
  test.each([
    ['are used if the download metadata confirms their URLs', {}, 200],
    ['are dropped if the download metadata names another URL', { shasums_signature_url: '/missing' }, 502],
    ['are verified like all others', { shasum: 'a'.repeat(64) }, 502],
  ])('speculatively requested checksums %s', async (_name, change, status) => {
    await using origin = await startOrigin()
    await origin.publish({ provider, version: '1.0.0', platforms })
    await origin.publish({
      provider,
      version: '2.0.0',
      platforms,
      document: (document) => ({ ...document, ...change }),
    })
    await using mirror = await startMirror({ origin })
    await mirror.version(provider, '1.0.0')
    const guessed = origin.until(() => origin.count(`signature ${provider} 2.0.0`) > 0)
    origin.fault({ kind: 'download', version: '2.0.0' }, { until: guessed })
    const [response] = await Promise.all([mirror.version(provider, '2.0.0'), guessed])
    expect(response.status).toBe(status)
    if (status === 200) expect(origin.count(`sums ${provider} 2.0.0`)).toBe(1)
  })
})
