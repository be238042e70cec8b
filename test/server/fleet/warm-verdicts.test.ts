import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import { formatGitCall, formatModuleCall, formatProviderRequirement } from '../e2e/transfers/air-gap.ts'
import { useFleetS3Server } from './fleet.suite.ts'
import { expectAdminSuccess, publishWidgetProvider } from './fleet-client.ts'
import { LINUX_PLATFORM, NET_MODULE, publishNetModule, type TestFleet, WIDGET_PROVIDER } from './fleet-fixture.ts'

const SEALED = { mode: 'sealed' }
const BRANCH = formatGitCall('net', '?ref=main')

const openFleet = useFleetS3Server('memory')
let fleet: TestFleet

beforeEach(async () => {
  fleet = await openFleet()
})
afterEach(() => fleet[Symbol.asyncDispose]())

function warm(replica: TestMirror, code: string, options: object = {}) {
  const body = { configuration: { 'main.tf': code }, platforms: [LINUX_PLATFORM], client: 'terraform', ...options }
  return requestAdmin(replica, '/warm?wait=true', { method: 'POST', body })
}

function denyVersionListings(request: string) {
  return /^LIST (?:releases|modules)\//.test(request) ? 403 : undefined
}

const SUCCEEDED = { json: { coverage: { notCoveredCount: 0 } } }
const failedWith = (code: string) => ({ status: 422, text: expect.stringContaining(code) })

describe('a version that only the bucket has is never accepted as missing while the bucket cannot be listed', () => {
  const provider = formatProviderRequirement('widget', '1.0.0')
  const module = formatModuleCall('net', '1.0.0')

  test.each([
    ['a withdrawn provider', provider],
    ['a withdrawn module', module],
  ])('%s', async (_, code) => {
    for (const version of ['1.0.0', '1.1.0']) {
      await publishWidgetProvider(fleet.origin, version)
      publishNetModule(fleet.origin, version)
    }
    expect(await warm(await fleet.start(), code, { pin: 'live' })).toMatchObject(SUCCEEDED)
    fleet.origin.withdraw(WIDGET_PROVIDER, '1.0.0')
    fleet.origin.withdrawModule(NET_MODULE, '1.0.0')
    const empty = await fleet.start()
    empty.link.fault = denyVersionListings

    expect(await warm(empty, code, { pin: 'live', allowMissing: ['*'] })).toMatchObject(failedWith('BUCKET_REFUSED'))
    expect((await expectAdminSuccess(empty, 'GET /pins/live')).items).toEqual([expect.stringContaining(' 1.0.0')])
  })

  test.each([
    ['a sealed replica', SEALED],
    ['a replica whose origin has dropped the provider', {}],
  ])('at %s, which has another version', async (_, config) => {
    await publishWidgetProvider(fleet.origin, '1.1.0')
    const [holder, replica] = await Promise.all([fleet.start(), fleet.start({ config })])
    const otherVersion = formatProviderRequirement('widget', '1.1.0')
    for (const each of [holder, replica]) expect(await warm(each, otherVersion)).toMatchObject(SUCCEEDED)
    replica.link.fault = denyVersionListings
    // Published only now, so that the replica's copy of the origin's list lacks it.
    await publishWidgetProvider(fleet.origin, '1.0.0')
    expect(await warm(holder, provider)).toMatchObject(SUCCEEDED)
    fleet.origin.withdraw(WIDGET_PROVIDER)

    // The replica's last listing counts for `syncEvery`.
    await expect
      .poll(() => warm(replica, provider, { allowMissing: ['*'] }))
      .toMatchObject(failedWith('BUCKET_REFUSED'))
  })
})

describe('a dry run at a sealed replica agrees with the bucket', () => {
  const dryRun = { dryRun: true }

  test('for a module that another replica has cached', async () => {
    publishNetModule(fleet.origin, '1.0.0')
    const code = formatModuleCall('net', '1.0.0')
    await warm(await fleet.start(), code)
    expect(await warm(await fleet.start({ config: SEALED }), code, dryRun)).toMatchObject(SUCCEEDED)
  })

  test.runIf(findGitHttpBackend())('for a repository that is new, has moved on, or cannot be read', async () => {
    await using testbed = await GitTestbed.open()
    const repository = await testbed.publish('net')
    const start = (config = {}) => fleet.start(testbed.options(config))
    const [online, sealed, cutOff] = await Promise.all([start(), start(SEALED), start(SEALED)])
    await warm(online, BRANCH)
    expect(await warm(sealed, BRANCH, dryRun)).toMatchObject(SUCCEEDED)

    await repository.commit({ 'main.tf': formatProviderRequirement('absent') })
    await warm(online, BRANCH, { followModules: false })
    expect(await warm(sealed, BRANCH, dryRun)).toMatchObject(failedWith('acme/absent'))

    cutOff.link.fault = (request) => (request.startsWith('GET git/') ? 403 : undefined)
    expect(await warm(cutOff, BRANCH, { ...dryRun, allowMissing: ['*'] })).toMatchObject(failedWith('BUCKET_REFUSED'))
  })
})
