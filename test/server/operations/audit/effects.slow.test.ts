import { hash } from 'node:crypto'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import fc from 'fast-check'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AuditLogLine } from '../../../../src/admin-api/audit.ts'
import { getAdminEndpoint, openAdminStream, readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { getBlobFilePath } from '../../../fixtures/cached-archive.ts'
import { GitTestbed, getGitItemName, moveReleaseTag } from '../../../fixtures/git-testbed.ts'
import { spawnMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../../prerequisites.ts'
import { publishNetModule } from '../../fleet/fleet-fixture.ts'

const HOST = 'registry.example.test'
const PROVIDERS = ['one', 'two', 'three'].map((name) => `${HOST}/acme/${name}`)
const MODULE = `${HOST}/acme/net/aws`
const VERSIONS = ['1.0.0', '1.1.0']
const ALL = [...PROVIDERS, MODULE].flatMap((source) => VERSIONS.map((version) => ({ source, version })))
const SOON = { timeout: 30_000 }

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let tar: Buffer

const post = (mirror: TestMirror, path: string, body: object) => requestAdmin(mirror, path, { method: 'POST', body })
const readAudit = async (mirror: TestMirror, query = ''): Promise<AuditLogLine[]> =>
  (await requestAdmin(mirror, `/audit?limit=500&${query}`)).json.items
const toWarmBody = (items: typeof ALL) => ({
  providers: items.filter(({ source }) => source !== MODULE),
  modules: items.filter(({ source }) => source === MODULE),
})

/** The digest of each cached version. */
async function readCache(mirror: TestMirror): Promise<Map<string, string>> {
  const pages = await Promise.all(['/packages', '/modules'].map((path) => requestAdmin(mirror, path)))
  const items: { item: string; digest: string }[] = pages.flatMap(({ json }) => json.items)
  return new Map(items.map(({ item, digest }) => [item.split(' ', 2).join(' '), digest]))
}

async function openImport(mirror: TestMirror) {
  const { send, ...target } = getAdminEndpoint(mirror)
  const headers = { authorization: `Bearer ${await readAdminToken(mirror)}`, 'content-type': 'application/x-tar' }
  const request = send({ ...target, method: 'POST', path: '/admin/api/v1/import', headers, agent: false })
  return request.on('error', () => undefined).on('response', (response) => response.resume())
}

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  for (const { source, version } of ALL) {
    if (source === MODULE) publishNetModule(origin, version)
    else await origin.publish({ provider: source, version })
  }
  await using mirror = await startMirror({ origin })
  await post(mirror, '/warm?wait=true', toWarmBody(ALL))
  tar = await buffer(await openAdminStream(mirror, '/export'))
}, 60_000)
afterAll(() => opened.disposeAsync())

test('an export has one entry, with its versions and the SHA-256 of what was sent', async () => {
  await using mirror = await startMirror({ origin })
  await post(mirror, '/warm?wait=true&pin=infra', toWarmBody(ALL.slice(0, 1)))
  const sha256 = hash('sha256', await buffer(await openAdminStream(mirror, '/export?pins=infra')))
  const versions = [`${PROVIDERS[0]} 1.0.0`]
  expect(await readAudit(mirror, 'target=acme/one')).toMatchObject([
    { action: 'export', result: 'done', options: { pins: 'infra' }, effect: 'exported', versions, sha256 },
    { action: 'warmEnded', effect: 'added', versions, part: 2 },
    { action: 'warmEnded', result: 'done', who: 'admin-token', effect: 'pinned', versions },
    { action: 'pin', target: 'infra', result: 'done', who: 'admin-token', effect: 'pinned', versions },
  ])
})

test.each([
  ['succeeds', ['one'], ['written', 'requested']],
  ['caches nothing', ['none'], ['failed', 'requested']],
  ['caches only a part', ['one', 'none'], ['failed', 'written', 'requested']],
] as const)('a search for pins shows the result of a job that %s', async (_, names, steps) => {
  await using mirror = await startMirror({ origin })
  const providers = names.map((name) => `${HOST}/acme/${name}`)
  const { json: job } = await post(mirror, '/warm?wait=true&pin=infra', { providers })
  const entry = { who: 'admin-token', target: `infra: at the end of job ${job.id}` }
  const entries = {
    requested: { ...entry, result: 'done' },
    written: { ...entry, target: 'infra', result: 'done', effect: 'pinned', versions: [`${PROVIDERS[0]} 1.1.0`] },
    failed: { ...entry, result: 'failed' },
  }
  expect(await readAudit(mirror, 'action=pin')).toMatchObject(steps.map((step) => entries[step]))
})

test('a purge that a pin prevents is recorded as such', async () => {
  await using mirror = await startMirror({ origin })
  await post(mirror, '/warm?pin=infra', toWarmBody(ALL.slice(0, 1)))
  await requestAdmin(mirror, `/packages/${PROVIDERS[0]}`, { method: 'DELETE' })
  expect(await readAudit(mirror, 'action=purge')).toMatchObject([{ effect: 'kept', versionCount: 1 }])
})

test.each([
  [false, 'failed', 'damaged'],
  [true, 'done', 'repaired'],
])('a verification with repair=%s names only the versions that were not intact', async (repair, result, effect) => {
  await using mirror = await startMirror({ origin })
  await post(mirror, '/warm?wait=true', toWarmBody(ALL))
  const versions = [`${PROVIDERS[0]} 1.0.0`, `${MODULE} 1.1.0`].sort()
  const cache = await readCache(mirror)
  for (const version of versions) await rm(getBlobFilePath(mirror, cache.get(version) ?? ''))
  await post(mirror, '/verify', { repair })
  await expect.poll(() => readAudit(mirror, 'action=verifyEnded'), SOON).not.toEqual([])
  const entries = await readAudit(mirror, 'action=verifyEnded')
  expect(entries.map((entry) => ({ ...entry, versions: entry.versions?.toSorted() }))).toMatchObject([
    { result, effect, versions },
  ])
})

test.runIf(hasPrograms('git'))(
  'warm, refresh and an import that fails name the git refs that they changed',
  async () => {
    await using testbed = await GitTestbed.open()
    const repository = await testbed.publish('net')
    const name = getGitItemName('net')
    await using online = await testbed.start()
    await using sealed = await testbed.start({ mode: 'sealed' })
    const transfer = async () =>
      once((await openImport(sealed)).end(await buffer(await openAdminStream(online, '/export'))), 'response')
    const readEffects = async (mirror: TestMirror, action: string) =>
      (await readAudit(mirror, `action=${action}&target=${name}.git`)).flatMap(({ effect, versions = [] }) =>
        versions.map((version) => `${effect} ${version.replace(name, 'net')}`),
      )
    await post(online, '/warm?wait=true', { modules: [{ source: `${name}?ref=v1.0.0` }] })
    expect(await readEffects(online, 'warm')).toEqual(['added net main', 'added net v1.0.0', 'added net'])
    await transfer()
    await moveReleaseTag(repository)
    await repository.commit({ 'main.tf': '# more' }, { annotated: 'v1.1.0' })
    await post(online, '/refresh', { address: name, version: 'v1.0.0', accept: true })
    expect((await readEffects(online, 'refresh')).sort()).toEqual([
      'added net v1.1.0',
      'replaced net v1.0.0',
      'updated net main',
    ])
    await transfer()
    expect((await readEffects(sealed, 'import')).slice(0, 2).sort()).toEqual(['added net v1.1.0', 'updated net main'])
  },
)

test('a seed has an entry with what it added, and none when it is found again', async () => {
  const seed = join(process.cwd(), 'seed.tar')
  await writeFile(seed, tar)
  await using mirror = await startMirror({ origin, config: { mode: 'sealed', seed } })
  await mirror.restart()
  expect(await readAudit(mirror)).toMatchObject([
    { who: null, client: 'local', action: 'importSeed', target: seed, effect: 'added', versionCount: ALL.length },
  ])
})

test('changed settings are named after a reload or a restart, without their values or hashes', async () => {
  const withToken = (token: string, enforce = true) => ({ origins: { [HOST]: { token } }, policy: { enforce } })
  const options = { origin, config: withToken('first-secret') }
  await using mirror = await startMirror(options)
  await mirror.reload(withToken('first-secret'))
  await mirror.restart()
  expect(await readAudit(mirror)).toEqual([])
  await mirror.reload(withToken('first-secret', false))
  await mirror.reload({ unknown: true })
  await mirror.stop()
  await using next = await startMirror({ origin, directory: mirror.directory, config: withToken('second-secret') })
  const entry = { at: expect.any(String), requestId: expect.any(String), who: null, client: 'local', result: 'done' }
  expect(await readAudit(next)).toEqual([
    { ...entry, action: 'configure', target: `origins["${HOST}"], policy.enforce`, options: { cause: 'restart' } },
    { ...entry, action: 'configure', target: '', result: 'refused', code: 'CONFIGURATION' },
    { ...entry, action: 'configure', target: 'policy.enforce', options: { cause: 'reload' } },
  ])
})

test('after random operations, some interrupted, a search finds each version that an operator added, replaced or removed', async () => {
  await using mirror = await spawnMirror({ origin })
  const interrupt = {
    stop: () => mirror.stopWith('SIGTERM').then(() => mirror.start()),
    kill: () => mirror.kill().then(() => mirror.start()),
  }
  const purge = (path: string) => requestAdmin(mirror, path, { method: 'DELETE' })
  const pathOf = ({ source }: Step['item']) => `/${source === MODULE ? 'modules' : 'packages'}/${source}`
  /** One download hangs until `cut` has run. */
  const cutWarm = async ({ items }: Step, cut: (id: string) => Promise<unknown>) => {
    const source = origin.unusedProvider()
    await origin.publish({ provider: source, version: '1.0.0' })
    const hang = origin.fault({ kind: 'archive', provider: source }, { hang: true })
    const { json } = await post(
      mirror,
      '/warm',
      toWarmBody([...items, { source: `${HOST}/${source}`, version: '1.0.0' }]),
    )
    await origin.until(() => origin.count(`archive ${source}`) > 0)
    hang.clear()
    await cut(json.id)
    await expect.poll(async () => (await requestAdmin(mirror, `/jobs/${json.id}`)).json.finishedAt, SOON).toBeDefined()
  }
  /** Nothing is cached at the start, so the import has an effect before `cut` runs. */
  const cutImport = async ({ share }: Step, cut: (upload: Awaited<ReturnType<typeof openImport>>) => unknown) => {
    const upload = await openImport(mirror)
    const count = (await readAudit(mirror, 'action=import')).length
    upload.write(tar.subarray(0, Math.floor(tar.length * share)))
    await expect.poll(async () => (await readCache(mirror)).size, SOON).toBeGreaterThan(0)
    await cut(upload)
    await expect.poll(() => readAudit(mirror, 'action=import'), SOON).toHaveLength(count + 1)
  }
  const operations: Record<string, (step: Step) => Promise<unknown>> = {
    warm: ({ items }) => post(mirror, '/warm?wait=true', toWarmBody(items)),
    'cancelled warm': (step) => cutWarm(step, (id) => purge(`/jobs/${id}`)),
    'stopped warm': (step) => cutWarm(step, interrupt.stop),
    'killed warm': (step) => cutWarm(step, interrupt.kill),
    import: async () => once((await openImport(mirror)).end(tar), 'response'),
    'truncated import': (step) => cutImport(step, (upload) => upload.end()),
    'abandoned import': (step) => cutImport(step, (upload) => upload.destroy()),
    'killed import': (step) => cutImport(step, interrupt.kill),
    purge: ({ item }) => purge(`${pathOf(item)}/${item.version}`),
    forget: ({ item }) => purge(`${pathOf(item)}?forget=true`),
    cleanup: () => post(mirror, '/purge', { prefix: `${HOST}/acme/t` }),
    'purge all': () => post(mirror, '/purge', { prefix: `${HOST}/` }),
    async replace() {
      const provider = origin.unusedProvider()
      const item = { source: `${HOST}/${provider}`, version: '1.0.0' }
      await origin.publish({ provider, version: item.version })
      await run('warm', { items: [item], item, share: 0 })
      await origin.publish({ provider, version: item.version })
      await run('accept', { items: [], item, share: 0 })
    },
    accept: ({ item }) => post(mirror, '/refresh', { address: item.source, version: item.version, accept: true }),
  }
  const seen = new Set<string>()
  async function run(name: string, step: Step): Promise<void> {
    if (name.endsWith(' import')) await run('purge all', step)
    const [before, earlier] = [
      await readCache(mirror),
      new Set((await readAudit(mirror)).map((line) => line.requestId)),
    ]
    await operations[name]?.(step)
    const after = await readCache(mirror)
    const findNew = async (query: string) =>
      (await readAudit(mirror, query)).filter((line) => !earlier.has(line.requestId))
    if (name === 'killed import')
      return expect(await findNew('')).toMatchObject([{ action: 'import', code: 'INTERRUPTED' }])
    for (const version of new Set([...before.keys(), ...after.keys()])) {
      const effects = (await findNew(`target=${encodeURIComponent(version)}`))
        .filter((line) => line.versions?.includes(version))
        .map((line) => line.effect)
      const cacheChange = after.has(version) ? 'added' : 'removed'
      const effect = name === 'accept' ? 'replaced' : cacheChange
      if (before.get(version) === after.get(version)) {
        expect(
          effects.filter((each) => each !== 'unfinished'),
          `${name}: ${version}`,
        ).toEqual([])
      } else {
        expect(effects.join(), `${name}: ${version}`).toMatch(new RegExp(`${effect}|forgotten|unfinished`))
        seen.add(effect)
      }
    }
  }
  const names = Object.keys(operations).filter((name) => name !== 'accept')
  const rounds = fc.sample(fc.shuffledSubarray(names, { minLength: names.length }), process.env.HEAVY ? 8 : 1)
  const steps = fc.sample(stepArbitrary, rounds.flat().length)
  await run('import', steps[0] as Step)
  for (const [index, name] of rounds.flat().entries()) await run(name, steps[index] as Step)
  expect([...seen].sort()).toEqual(['added', 'removed', 'replaced'])
}, 600_000)

const stepArbitrary = fc.record({
  items: fc.shuffledSubarray(ALL, { minLength: 1 }),
  item: fc.constantFrom(...ALL),
  /** Of an export, before it is cut off. */
  share: fc.integer({ min: 40, max: 90 }).map((percent) => percent / 100),
})
type Step = typeof stepArbitrary extends fc.Arbitrary<infer Value> ? Value : never
