import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { requestModuleDownload, requestModuleVersions } from '../../fixtures/module-client.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import type { PublishProviderOptions } from '../../fixtures/origin/release.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import { repetitions } from '../../repetitions.ts'
import {
  getStatusAndErrorCode,
  runOperatorCommand,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

const [HOUR, DAY] = [3_600_000, 86_400_000]
const ago = (days: number) => new Date(Date.now() - days * DAY)
let origin: TestOrigin
let clock: TestClock

beforeEach(async () => {
  origin = await startTwoTeamsOrigin([])
  clock = new TestClock()
  await publish('1.0.0')
})
afterEach(() => origin[Symbol.asyncDispose]())

async function publish(version: string, more: Partial<PublishProviderOptions> = {}): Promise<void> {
  await origin.publish({ provider: 'acme/widget', version, platforms: ['linux_amd64'], signedAt: ago(30), ...more })
  origin.publishModule({ module: 'acme/net/aws', version, location: '/files/net.zip' })
}

function setDate(version: string, date: Date): void {
  for (const base of ['providers/acme/widget', 'modules/acme/net/aws']) {
    origin.page(SHARED_REGISTRY_HOST, `/v1/${base}/${version}`, jsonReply(200, { published_at: date.toISOString() }))
  }
}

function start(policy: object | undefined, more: object = {}): Promise<InProcessTestMirror> {
  return startMirror({ origin, now: clock.now, config: { policy, upstream: { retries: 0 }, ...more } })
}

/** Polls, because a version list waits only briefly for a busy origin. */
async function expectLists(mirror: TestMirror, providers: string[], modules = providers): Promise<void> {
  const lists = async () => [
    Object.keys((await mirror.index('acme/widget')).json().versions ?? {}),
    (await requestModuleVersions(mirror, 'acme/net/aws')).body.toString().match(/\d+\.\d+\.\d+/g),
  ]
  await expect.poll(lists).toEqual([providers, modules])
}

const archive = (mirror: TestMirror, version: string) =>
  getStatusAndErrorCode(mirror.archive('acme/widget', version, 'linux_amd64'))

const download = (mirror: TestMirror, version: string) =>
  getStatusAndErrorCode(requestModuleDownload(mirror, 'acme/net/aws', version))
const countDateRequests = (version: string) => origin.requests.filter(({ url }) => url.endsWith(`/${version}`)).length

describe('a minimumAge of three days', () => {
  const policy = { minimumAge: '3d' }

  test('a new release is hidden for three days despite a backdated signature, even across a restart', async () => {
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0'])
    await publish('1.1.0')
    clock.advance(10_000)
    expect(await archive(mirror, '1.1.0')).toBe('404 VERSION_NOT_FOUND')
    expect(await getStatusAndErrorCode(requestModuleDownload(mirror, 'acme/net/aws', '1.1.0'))).toBe(
      '404 VERSION_NOT_FOUND',
    )
    clock.advance(3 * DAY - HOUR)
    await mirror.restart()
    await expectLists(mirror, ['1.0.0'])
    clock.advance(HOUR)
    await expectLists(mirror, ['1.0.0', '1.1.0'])
    expect(await archive(mirror, '1.1.0')).toBe('200')
  })

  test('the log and warnings name the day when a too-new release appears, and it appears even in a cached list', async () => {
    const published = ago(1)
    await publish('1.1.0')
    setDate('1.1.0', published)
    await using mirror = await start(policy, { freshness: { versions: '30d' } })
    for (let round = 0; round < 3; round++) await expectLists(mirror, ['1.0.0'])
    const day = new Date(published.getTime() + 3 * DAY).toISOString().slice(0, 10)
    const { warnings } = (await mirror.request(`/v1/providers/${SHARED_REGISTRY_HOST}/acme/widget/versions`)).json()
    expect(warnings).toEqual([expect.stringMatching(`1.1.0 is too new.* on ${day}`)])
    const lines = mirror.logLines.filter(({ item }) => item === `${SHARED_REGISTRY_HOST}/acme/widget 1.1.0`)
    expect(lines).toMatchObject([{ reason: expect.stringContaining(day) }])
    clock.advance(2 * DAY)
    await expectLists(mirror, ['1.0.0', '1.1.0'])
  })

  test("the registry's publication date overrides the first-seen date, not only for the newest version", async () => {
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0'])
    for (const version of ['1.1.0', '1.2.0']) {
      await publish(version)
      setDate(version, ago(10))
    }
    clock.advance(HOUR)
    await expectLists(mirror, ['1.0.0', '1.1.0', '1.2.0'])
  })

  test.each(['published_at', 'published', 'discovered'])('%s in the version list is the date', async (field) => {
    const versions = [{ version: '1.0.0' }, { version: '1.1.0', [field]: ago(1).toISOString() }]
    origin.page(SHARED_REGISTRY_HOST, '/v1/providers/acme/widget/versions', jsonReply(200, { versions }))
    origin.page(SHARED_REGISTRY_HOST, '/v1/modules/acme/net/aws/versions', jsonReply(200, { modules: [{ versions }] }))
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0'])
  })

  test('on the first fetch, versions of each major are dated by their signatures, and undated ones count as old', async () => {
    await publish('1.1.0')
    await publish('1.2.0', { signedAt: ago(1) })
    await publish('2.0.0')
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0', '1.1.0', '2.0.0'], ['1.0.0', '1.1.0', '1.2.0', '2.0.0'])
  })

  test('a too-new patch of an older minor is hidden, and no date is fetched for versions no one would choose', async () => {
    for (const version of ['1.1.0', '1.1.1', '1.2.0']) await publish(version)
    setDate('1.1.1', ago(1))
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0', '1.1.0', '1.2.0'])
    expect(origin.requests.filter(({ url }) => url.includes('/1.0.0'))).toEqual([])
  })

  test('if the date lookup fails, a signed provider is served, but a module fails instead of counting as old', async () => {
    setDate('1.0.0', ago(1))
    const fault = origin.fault({ when: ({ url }) => url.endsWith('/1.0.0') }, { status: 500 })
    await using mirror = await start(policy)
    expect(await archive(mirror, '1.0.0')).toBe('200')
    expect(await getStatusAndErrorCode(requestModuleDownload(mirror, 'acme/net/aws', '1.0.0'))).toBe(
      '502 UPSTREAM_STATUS',
    )
    fault.clear()
    clock.advance(10_000)
    expect(await getStatusAndErrorCode(requestModuleDownload(mirror, 'acme/net/aws', '1.0.0'))).toBe(
      '404 VERSION_NOT_FOUND',
    )
    expect((await requestModuleVersions(mirror, 'acme/net/aws')).json().error).toMatch(/1.0.0 is too new.* on 2/)
  })

  test.each([
    { status: 403 },
    ...repetitions({ status: 401 }, { status: 501 }),
    { body: '<html>', contentType: 'text/html' },
    { body: '{"blocked":true,"version":"7.2"}' },
  ])('a blocked request means "no date" only for a minute, or until a restart: %j', async (behavior) => {
    await publish('1.1.0')
    setDate('1.1.0', ago(1))
    for (const restarts of [false, true]) {
      origin.fault({ when: ({ url }) => url.endsWith('/1.1.0') }, behavior)
      await using mirror = await start(policy)
      expect([await download(mirror, '1.1.0'), await archive(mirror, '1.1.0')]).toEqual(['204', '200'])
      origin.reset()
      for (let round = 0; round < 3; round++) await expectLists(mirror, ['1.0.0', '1.1.0'])
      expect(countDateRequests('1.1.0')).toBe(0)
      if (restarts) await mirror.restart()
      else clock.advance(60_000)
      await expectLists(mirror, ['1.0.0'])
    }
  })

  test.each([{ status: 404 }, { status: 200, body: '{"version":"1.0.0"}' }])(
    'a date that 1.0 stored as missing is requested once more, and this response is final: %j',
    async (behavior) => {
      origin.fault({ when: ({ url }) => url.endsWith('/1.0.0') }, behavior)
      await using mirror = await start(policy)
      const directory = `${mirror.dataDir}/records/history/modules/${SHARED_REGISTRY_HOST}/acme/net`
      await mkdir(directory, { recursive: true })
      await writeFile(
        `${directory}/aws.json`,
        '{"format":1,"appeared":{"0.1.0":0,"1.0.0":0},"published":{"1.0.0":null}}',
      )
      for (let round = 0; round < 2; round++) {
        await mirror.restart()
        expect([await download(mirror, '1.0.0'), countDateRequests('1.0.0')]).toEqual(['204', 1])
        clock.advance(HOUR)
      }
      expect(await readFile(`${directory}/aws.json`, 'utf8')).toContain('undated')
    },
  )

  test('the policy report lists an uncached item whose versions are all too new', async () => {
    setDate('1.0.0', ago(1))
    await using mirror = await start(policy)
    expect((await requestModuleVersions(mirror, 'acme/net/aws')).json().error).toContain('too new')
    expect(await runOperatorCommand(mirror, 'policy')).toMatch(/acme\/net\/aws 1.0.0 .* hidden/)
  })

  test('a version that was listed while minimumAge was off stays visible when it is turned on again', async () => {
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0'])
    await publish('1.1.0')
    for (const config of [{}, { policy }]) {
      await mirror.reload(config)
      clock.advance(HOUR)
      await expectLists(mirror, ['1.0.0', '1.1.0'])
    }
  })

  test('a sealed mirror applies minimumAge with the publication dates from an import', async () => {
    await publish('1.1.0')
    setDate('1.1.0', ago(1))
    await using outside = await start(policy)
    await using inside = await start(policy, { mode: 'sealed' })
    const items = ['widget', 'net/aws'].flatMap((name) =>
      ['1.0.0', '1.1.0'].map((version) => `${SHARED_REGISTRY_HOST}/acme/${name}@${version}`),
    )
    expect((await runOperatorCommand(outside, 'warm', ...items)).match(/1.1.0.*too new/g)).toHaveLength(2)
    await runOperatorCommand(outside, 'export', `${outside.directory}/all.tar`)
    await runOperatorCommand(inside, 'import', `${outside.directory}/all.tar`)
    await expectLists(inside, ['1.0.0'])
    expect((await inside.archive('acme/widget', '1.0.0', 'linux_arm64')).json().error).toContain(
      'linux_arm64 is not cached',
    )
    clock.advance(2 * DAY)
    await expectLists(inside, ['1.0.0', '1.1.0'])
  })

  test('a mirror without minimumAge still exports listed dates, and the import reports undated versions', async () => {
    await publish('1.1.0')
    const versions = [{ version: '1.0.0' }, { version: '1.1.0', published_at: ago(1).toISOString() }]
    origin.page(SHARED_REGISTRY_HOST, '/v1/modules/acme/net/aws/versions', jsonReply(200, { modules: [{ versions }] }))
    await using outside = await start(undefined)
    await using inside = await start(policy, { mode: 'sealed' })
    for (const { version } of versions) await requestModuleDownload(outside, 'acme/net/aws', version)
    await runOperatorCommand(outside, 'export', `${outside.directory}/all.tar`)
    expect(await runOperatorCommand(inside, 'import', `${outside.directory}/all.tar`)).toMatch(
      /1.0.0.*no release date.*\n2 imported/,
    )
    await expectLists(inside, [], ['1.0.0'])
  })

  test('a version that is missing from a list cached before minimumAge was enabled counts as new', async () => {
    await using mirror = await start(undefined)
    await expectLists(mirror, ['1.0.0'])
    await mirror.reload({ policy })
    await publish('1.1.0')
    clock.advance(10_000)
    expect(await archive(mirror, '1.1.0')).toBe('404 VERSION_NOT_FOUND')
  })

  test('during an origin outage, cached versions are served and uncached versions get 502', async () => {
    await publish('1.1.0')
    await using mirror = await start(undefined)
    await archive(mirror, '1.0.0')
    await requestModuleDownload(mirror, 'acme/net/aws', '1.0.0')
    await mirror.reload({ policy, upstream: { retries: 0 } })
    origin.fault({}, { status: 500 })
    clock.advance(HOUR)
    expect([await archive(mirror, '1.0.0'), await archive(mirror, '1.1.0')]).toEqual(['200', '502 UPSTREAM_STATUS'])
    expect((await requestModuleDownload(mirror, 'acme/net/aws', '1.0.0')).status).toBe(204)
  })
})

describe('ageFromFirstSeen', () => {
  const policy = { minimumAge: '3d', ageFromFirstSeen: true }
  const HIDDEN = '404 VERSION_NOT_FOUND'

  test.each([404, 403])('a version waits from its first list if its date gets %i, across a restart', async (status) => {
    await publish('1.1.0', { key: null })
    origin.withdraw('acme/widget', '1.0.0')
    origin.fault({ when: ({ url }) => url.endsWith('/1.1.0') }, { status })
    await using mirror = await start(policy, { verification: { signatures: 'whenListed' } })
    const install = async () => [await archive(mirror, '1.1.0'), await download(mirror, '1.1.0')]
    expect(await install()).toEqual([HIDDEN, HIDDEN])
    clock.advance(3 * DAY - HOUR)
    await mirror.restart()
    expect(await install()).toEqual([HIDDEN, HIDDEN])
    clock.advance(HOUR)
    expect(await install()).toEqual(['200', '204'])
  })

  test('an old version stays listed while its date has not been requested', async () => {
    await publish('1.1.0')
    for (const version of ['1.0.0', '1.1.0']) setDate(version, ago(10))
    await using mirror = await start(policy)
    await expectLists(mirror, ['1.0.0', '1.1.0'])
    expect(await download(mirror, '1.0.0')).toBe('204')
  })

  test('a long list without dates offers only the versions that a client can install', async () => {
    for (let minor = 1; minor < 60; minor++)
      origin.publishModule({ module: 'acme/net/aws', version: `1.${minor}.0`, location: '/files/net.zip' })
    await using mirror = await start({ ...policy, minimumAgeFor: { '*/acme/net/aws 1.2.0': '0s' } })
    await expectLists(mirror, ['1.0.0'], ['1.2.0'])
    const explained = runOperatorCommand(mirror, 'explain', `${SHARED_REGISTRY_HOST}/acme/net/aws`, '1.1.0')
    expect(await explained.catch(({ stdout }) => stdout)).toContain('too new')
  })

  test('a version that was cached before the policy existed ages from then', async () => {
    await publish('1.1.0')
    await using mirror = await start(undefined)
    await download(mirror, '1.0.0')
    clock.advance(4 * DAY)
    await mirror.reload({ policy })
    await expectLists(mirror, ['1.0.0', '1.1.0'], ['1.0.0'])
  })

  test('on a sealed mirror, a version ages from its import', async () => {
    await using outside = await start(undefined)
    await using inside = await start(policy, { mode: 'sealed' })
    await download(outside, '1.0.0')
    await runOperatorCommand(outside, 'export', `${outside.directory}/all.tar`)
    clock.advance(4 * DAY)
    await runOperatorCommand(inside, 'import', `${outside.directory}/all.tar`)
    expect(await download(inside, '1.0.0')).toMatch(/^404/)
    clock.advance(3 * DAY)
    expect(await download(inside, '1.0.0')).toBe('204')
  })

  test("the date that OpenTofu's registry gave all of its old versions holds none back", async () => {
    const versions = [{ version: '1.0.0', discovered: '2026-04-21T00:00:00Z' }]
    origin.page(SHARED_REGISTRY_HOST, '/v1/modules/acme/net/aws/versions', jsonReply(200, { modules: [{ versions }] }))
    await using mirror = await start({ ...policy, minimumAge: '3000d' })
    expect(await download(mirror, '1.0.0')).toBe('204')
  })
})

describe('a signers policy', () => {
  test.each(['keyId', 'fingerprint'] as const)(
    'hides releases that are not signed by the key with the configured %s',
    async (form) => {
      await publish('1.1.0', { key: await createOriginSigningKey() })
      await using mirror = await start({ signers: { [`${SHARED_REGISTRY_HOST}/acme/*`]: [origin.key[form]] } })
      await expectLists(mirror, ['1.0.0'], ['1.0.0', '1.1.0'])
      expect([await archive(mirror, '1.0.0'), await archive(mirror, '1.1.0')]).toEqual(['200', '404 VERSION_NOT_FOUND'])
    },
  )

  test('hides an unsigned release', async () => {
    await publish('1.0.0', { key: null })
    await using mirror = await start(
      { signers: { '*/*/*': [origin.key.keyId] } },
      { verification: { signatures: 'whenListed' } },
    )
    expect(await archive(mirror, '1.0.0')).toBe('404 VERSION_NOT_FOUND')
  })

  test('rejects the archive if the release is re-signed with another key after its metadata was served', async () => {
    await using mirror = await start({ signers: { '*/*/*': [origin.key.keyId] } })
    await mirror.version('acme/widget', '1.0.0')
    await publish('1.0.0', { key: await createOriginSigningKey() })
    expect(await archive(mirror, '1.0.0')).toMatch(/^(404|502) /)
  })
})

test('an unenforced policy hides nothing, and counts each request that it would deny', async () => {
  await using mirror = await start({ enforce: false, versions: { '*/*/*': '> 1.0' } })
  for (let round = 0; round < 3; round++) await mirror.version('acme/widget', '1.0.0')
  expect(await archive(mirror, '1.0.0')).toBe('200')
  expect(mirror.logLines.filter(({ msg }) => msg === 'a policy would hide this')).toHaveLength(1)
  expect(await mirror.metrics()).toContain('_hidden_total{policy="policy",rule="versions",enforced="false"} 4')
})

test('an unenforced minimumAge does not fail a request if the date lookup hangs', async () => {
  origin.fault({ when: ({ url }) => url.endsWith('/1.0.0') }, { hang: true })
  await using mirror = await start({ enforce: false, minimumAge: '3d' }, twoTeamsConfig())
  expect(
    await getStatusAndErrorCode(requestModuleDownload(mirror, 'acme/net/aws', '1.0.0', withTestToken('red'))),
  ).toBe('204')
})
