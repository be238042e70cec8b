import { join } from 'node:path'
import { zipSync } from 'fflate'
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest'
import type { UncoveredDependency } from '../../../../src/admin-api/jobs.ts'
import { requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../../fixtures/module-client.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { bufferBody } from '../../../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'

const HOUR = 3_600_000
const EMPTY_MODULE = Buffer.from(zipSync({ 'main.tf': Buffer.from('# empty\n') }))

let testbed: GitTestbed
let mirror: TestMirror

beforeAll(async () => {
  testbed = await GitTestbed.open()
  mirror = await testbed.start()
})
afterEach(() => testbed.origin.reset())
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await testbed[Symbol.asyncDispose]()
})

/** Returns the warnings of a strict warm, which must succeed. */
async function warm(body: object, at = mirror): Promise<UncoveredDependency[]> {
  const { status, json, text } = await requestAdmin(at, '/warm?strict=true', { method: 'POST', body })
  expect(status, text).toBeLessThan(300)
  expect(json.coverage.outdated).toBeUndefined()
  return json.coverage.warnings ?? []
}

const warning = (reason: string) => ({ reason: expect.stringContaining(reason) })

/** Runs the command that a remedy names. */
async function follow([first]: UncoveredDependency[]): Promise<void> {
  const [, command = ''] = /"terramirror (refresh --accept .*)"/.exec(first?.remedy ?? '') ?? []
  expect(await runAdminCommand(mirror, ...command.split(' '))).toMatchObject({ code: 0 })
}

async function publishProvider(name: string, options: { archiveBytes?: number } = {}): Promise<string> {
  await testbed.origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: ['linux_amd64'], ...options })
  return `${REGISTRY_HOST}/acme/${name}`
}

function startChild(): Promise<TestMirror> {
  const parent = { url: mirror.url, caFile: join(mirror.dataDir, 'trust/ca.pem') }
  return testbed.start({ parent, git: { [REGISTRY_HOST]: { include: ['**'] } }, hosts: {} })
}

function publishModule(name: string, location: string): string {
  testbed.origin.publishModule({ module: `acme/${name}/aws`, version: '1.0.0', location: getGitItemName(location) })
  return `${REGISTRY_HOST}/acme/${name}/aws 1.0.0`
}

test('warns of a republished provider without a request, also after a restart, until it is accepted', async () => {
  const address = await publishProvider('rebuilt')
  const body = { providers: [`${address} 1.0.0`] }
  expect(await warm(body)).toEqual([])
  await publishProvider('rebuilt')
  await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address, version: '1.0.0' } })
  const outage = testbed.origin.fault({}, { status: 503 })
  const warnings = await warm(body)
  expect(warnings).toMatchObject([warning(`${address} 1.0.0: the origin has republished`)])
  expect(outage.hitCount).toBe(0)
  testbed.origin.reset()
  await mirror.restart()
  expect(await warm(body)).toEqual(warnings)
  expect(await warm({ ...body, dryRun: true })).toEqual(warnings)
  await follow(warnings)
  expect(await warm(body)).toEqual([])
})

test('warns of a range that chooses a withdrawn version, also after a restart, until it is purged or listed', async () => {
  const { origin } = testbed
  const [provider, module] = [await publishProvider('pulled'), `${REGISTRY_HOST}/acme/pulled/aws`]
  await origin.publish({ provider: 'acme/pulled', version: '1.1.0', platforms: ['linux_amd64'] })
  origin.page(REGISTRY_HOST, '/pulled.zip', { status: 200, headers: {}, body: bufferBody(EMPTY_MODULE) })
  const location = `https://${REGISTRY_HOST}/pulled.zip`
  const publishVersion = (version: string) => origin.publishModule({ module: 'acme/pulled/aws', version, location })
  for (const version of ['1.0.0', '1.1.0']) publishVersion(version)
  const main = `terraform {\n  required_providers {\n    p = { source = "${provider}", version = "~> 1.0" }\n  }\n}\n`
  const body = { configuration: { 'main.tf': main }, modules: [module] }
  expect(await warm(body)).toEqual([])
  origin.withdraw('acme/pulled', '1.1.0')
  origin.withdrawModule('acme/pulled/aws', '1.1.0')
  const warnings = await warm({ ...body, dryRun: true })
  expect(warnings).toMatchObject([
    warning(`${module} 1.1.0: the origin no longer lists this version, but "latest"`),
    { file: 'main.tf', line: 3, ...warning(`${provider} 1.1.0: the origin no longer lists this version`) },
  ])
  expect(await warm(body)).toEqual(warnings)
  expect((await runAdminCommand(mirror, 'jobs')).stdout.split('\n')[1]).toMatch(/ succeeded .* 2 warnings$/)

  const lock = `provider "${provider}" {\n  version = "1.1.0"\n}\n`
  expect(await warm({ configuration: { 'main.tf': main, '.terraform.lock.hcl': lock } })).toEqual([])
  expect(await warm({ providers: [`${provider} 1.1.0`, `${provider} < 1.1`], modules: [`${module} 1.1.0`] })).toEqual(
    [],
  )

  await mirror.restart()
  origin.fault({}, { status: 503 })
  const duringOutage = await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body })
  expect(duringOutage.json.coverage.warnings).toEqual(warnings)
  origin.reset()
  await mirror.restart()

  publishVersion('1.1.0')
  const [, purge = ''] = /"terramirror (purge .*)"/.exec(warnings[1]?.remedy ?? '') ?? []
  expect(await runAdminCommand(mirror, ...purge.split(' '), '--yes')).toMatchObject({ code: 0 })
  expect(await warm(body)).toEqual([])
})

test('after a 404 for a whole version list, warns of the 404, and does not advise purging the cached version', async () => {
  const [provider, module] = [await publishProvider('unlisted'), `${REGISTRY_HOST}/acme/unlisted/aws`]
  publishModuleFiles(testbed.origin, 'acme/unlisted/aws', '1.0.0', { 'main.tf': '' })
  const body = { providers: [provider], modules: [module] }
  expect(await warm(body)).toEqual([])
  testbed.origin.fault({ kind: ['versions', 'module-versions'] }, { status: 404 })
  const warnings = await warm(body)
  expect(warnings).toMatchObject([module, provider].map((address) => warning(`${address} latest may be outdated`)))
  expect(JSON.stringify(warnings)).not.toContain('purge')
})

test('a Terragrunt source above the posted files is not covered, unless the command has read that source', async () => {
  const unit = `terraform {
  source = "../.."
}
generate "backend" {
  path = "backend.tf"
  if_exists = "overwrite"
  contents = ""
}
`
  const configuration = { 'infra/prod/terragrunt.hcl': unit }
  const { status, json } = await requestAdmin(mirror, '/warm?wait=true', { method: 'POST', body: { configuration } })
  expect([status, json.coverage.notCovered]).toMatchObject([422, [{ file: '.' }]])
  await using directory = await TempSourceDirectory.create(configuration)
  for (const path of [directory.path, join(directory.path, 'infra/prod')]) {
    const { code, stdout } = await runAdminCommand(mirror, 'warm', path, '--strict', '--json')
    expect([code, JSON.parse(stdout).coverage.warnings ?? []]).toEqual([0, []])
  }
})

test('a warm fails if the coming trim evicts its item, but not for a pinned item or an only copy', async () => {
  await using small = await testbed.start({ archives: { maxSize: '2MB', maxArchiveSize: '2MB' } })
  const [replaced, big] = [await publishProvider('tiny'), await publishProvider('big', { archiveBytes: 1_700_000 })]
  expect(await warm({ providers: [replaced] }, small)).toEqual([])
  await publishProvider('tiny')
  await requestAdmin(small, '/refresh', { method: 'POST', body: { address: replaced, version: '1.0.0' } })
  expect(await warm({ providers: [big], pin: 'big' }, small)).toEqual([])

  const body = { providers: [await publishProvider('more', { archiveBytes: 220_000 })] }
  const { json } = await requestAdmin(small, '/warm?wait=true', { method: 'POST', body })
  expect(json).toMatchObject({ succeeded: false, items: [warning('evicted from the full cache')] })

  // Now the trim stays due, because it can evict nothing.
  await requestAdmin(small, '/pins/more', { method: 'PUT', body: { items: body.providers } })
  expect(await warm(body, small)).toEqual([])
  expect(await warm({ providers: [big, replaced] }, small)).not.toContainEqual(warning('evict'))
})

describe.runIf(findGitHttpBackend())('with git', () => {
  test.each([
    ['short', 'v1.0.0'],
    ['full', 'refs/tags/v1.0.0'],
  ])('warns of a moved release tag at the call that has its %s name, until it is accepted', async (name, ref) => {
    const repository = await testbed.publish(name)
    const source = `${getGitItemName(name)}.git`
    const body = { configuration: { 'main.tf': formatModuleCalls({ m: { source: `${source}?ref=${ref}` } }) } }
    expect(await warm(body)).toEqual([])
    const commit = await moveReleaseTag(repository)
    const warnings = await warm(body)
    expect(warnings).toMatchObject([{ file: 'main.tf', ...warning(`moved this tag to ${commit}`) }])
    expect(await warm({ modules: [`${source}?ref=main`] })).toEqual([])
    await mirror.restart()
    testbed.origin.fault({ kind: 'git' }, { status: 503 })
    expect(await warm(body)).toEqual(warnings)
    testbed.origin.reset()
    await follow(warnings)
    expect(await warm(body)).toEqual([])
  })

  test("the warm that notices a registry module's moved tag warns of it, for as long as the tag differs", async () => {
    const repository = await testbed.publish('retagged')
    const first = repository.git('rev-parse', 'HEAD')
    const module = publishModule('retagged', 'retagged.git?ref=v1.0.0')
    const warmLater = () => {
      testbed.expire(HOUR)
      return warm({ modules: [module] })
    }
    expect(await warmLater()).toEqual([])
    await moveReleaseTag(repository)
    const warnings = await warmLater()
    expect(warnings).toMatchObject([warning(`${module}: the origin has republished`)])
    repository.git('tag', '--force', 'v1.0.0', first)
    expect(await warmLater()).toEqual([])
    await moveReleaseTag(repository)
    await warmLater()
    await mirror.restart()
    testbed.origin.fault({ kind: 'git' }, { status: 503 })
    expect(await warmLater()).toEqual(warnings)
    testbed.origin.reset()
    await follow(warnings)
    expect(await warmLater()).toEqual([])
  })

  test('warns if pinned items leave no room to export a repository', async () => {
    await using small = await testbed.start({ archives: { maxSize: '2MB', maxArchiveSize: '2MB' } })
    await testbed.publish('cramped')
    const body = { modules: [getGitItemName('cramped')], pin: 'all' }
    expect(await warm(body, small)).toEqual([])
    const providers = [await publishProvider('filling', { archiveBytes: 1_970_000 })]
    expect(await warm({ ...body, providers }, small)).toMatchObject([warning('an export has no room')])
  })

  test('a resumed job still reports the outage of its branches', async () => {
    await testbed.publish('resumed')
    const modules = [publishModule('resumed', 'resumed.git?ref=main'), `${getGitItemName('resumed')} main`]
    await warm({ modules })
    testbed.expire(HOUR)
    testbed.origin.fault({ kind: 'git' }, { status: 503 })
    const { promise: until, resolve: release } = Promise.withResolvers<void>()
    const download = testbed.origin.fault({ kind: 'archive' }, { until })
    const body = { modules, providers: [await publishProvider('slow')], strict: true, wait: false }
    const { id } = (await requestAdmin(mirror, '/warm', { method: 'POST', body })).json
    await expect.poll(() => download.hitCount).toBeGreaterThan(0)
    await mirror.restart()
    release()
    await requestAdmin(mirror, `/jobs/${id}/events`)
    expect((await requestAdmin(mirror, `/jobs/${id}`)).json).toMatchObject({
      succeeded: false,
      coverage: { outdated: 1, warnings: [warning(`${modules[0]} may be outdated`)] },
    })
  })

  test('a resumed job waits out a rate limit for a module that it has to fetch again', async () => {
    await testbed.publish('limited')
    const module = publishModule('limited', 'limited.git?ref=v1.0.0')
    const { promise: until, resolve: release } = Promise.withResolvers<void>()
    const download = testbed.origin.fault({ kind: 'archive' }, { until })
    const body = { modules: [module], providers: [await publishProvider('stalled')] }
    const { id } = (await requestAdmin(mirror, '/warm', { method: 'POST', body })).json
    await expect.poll(() => download.hitCount).toBeGreaterThan(0)
    await requestAdmin(mirror, `/modules/${module.replace(' ', '/')}`, { method: 'DELETE' })
    // Longer than the deadline of one request, so that only the job can wait for it.
    const limit = testbed.origin.fault({ kind: 'module-download' }, { status: 429, headers: { 'retry-after': '9' } })
    await mirror.restart()
    await expect.poll(() => limit.hitCount).toBeGreaterThan(0)
    testbed.origin.reset()
    release()
    await requestAdmin(mirror, `/jobs/${id}/events`)
    expect((await requestAdmin(mirror, `/jobs/${id}`)).json).toMatchObject({ succeeded: true })
  })

  test('the warm that notices a provider that its parent has replaced warns of it', async () => {
    await using child = await startChild()
    const address = await publishProvider('replaced')
    const body = { providers: [`${address} 1.0.0`] }
    expect(await warm(body, child)).toEqual([])
    await publishProvider('replaced')
    await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address, version: '1.0.0', accept: true } })
    testbed.expire(HOUR)
    expect(await warm(body, child)).toMatchObject([warning('republished')])
  })

  test('below a parent whose origin is down, warns of exactly the ranges and branches', async () => {
    await testbed.publish('behind')
    const [provider, repository] = [await publishProvider('behind'), getGitItemName('behind')]
    const tagged = publishModule('tagged', 'behind.git?ref=v1.0.0')
    const following = publishModule('following', 'behind.git?ref=main')
    const fixed = { providers: [`${provider} 1.0.0`], modules: [tagged, `${repository} v1.0.0`] }
    const moving = {
      providers: [`${provider} ~> 1.0`],
      modules: [tagged.replace('1.0.0', '~> 1.0'), following, `${repository} main`],
    }
    await using child = await startChild()
    expect([await warm(fixed, child), await warm(moving, child)]).toEqual([[], []])
    testbed.origin.fault({}, { status: 503 })
    testbed.expire(HOUR)
    const outdated = (await warm(moving, child)).map(({ reason }) => reason.split(' may be outdated')[0])
    expect(outdated.sort()).toEqual([...moving.providers, ...moving.modules].sort())
    expect(await warm(fixed, child)).toEqual([])
    expect(await warm({ modules: [following] })).toMatchObject([warning(`${following} may be outdated`)])
    testbed.origin.reset()
    testbed.expire(HOUR)
    expect(await warm(moving, child)).toEqual([])
  })
})
