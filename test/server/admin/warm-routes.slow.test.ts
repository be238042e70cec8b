import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, spawnMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { hasPrograms } from '../../prerequisites.ts'

const [HOST, OTHER] = ['registry.terraform.io', 'registry.opentofu.org']
const READER = 'the-token-of-someone-who-may-only-read'
const itemOf = (name: string) => `${HOST}/acme/${name} 1.0.0 linux_amd64`
const lockOf = (...names: string[]) =>
  `# Maintained by init.\n${names.map((name) => `\nprovider "${HOST}/acme/${name}" {\n  version = "1.0.0"\n}\n`).join('')}`

let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [HOST, OTHER] })
  for (const name of [
    'alpha',
    'alphabet',
    'both',
    'dropped',
    'killed',
    'stopped',
    'cancelled',
    'overtaken',
    'resumed',
  ]) {
    await origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: ['linux_amd64', 'darwin_arm64'] })
  }
  await origin.publish({ provider: `${OTHER}/acme/both`, version: '1.0.0', platforms: ['linux_amd64'] })
  const sha256 = createHash('sha256').update(READER).digest('hex')
  mirror = await startMirror({ origin, config: { admin: { tokens: { reader: { role: 'read', sha256 } } } } })
})
afterAll(async () => {
  await mirror[Symbol.asyncDispose]()
  await origin[Symbol.asyncDispose]()
})

/** Posts a file with curl's default headers. */
async function post(
  query: string,
  content: string | Buffer,
  { at = mirror as TestMirror, as = '--data-binary', prefix = '@' } = {},
) {
  const file = join(at.directory, 'posted.hcl')
  await writeFile(file, content)
  const headers = [
    '-H',
    `Authorization: Bearer ${await readAdminToken(at)}`,
    '--cacert',
    join(at.dataDir, 'trust/ca.pem'),
  ]
  const ended = Promise.withResolvers<{ code: unknown; body: string }>()
  const child = execFile(
    'curl',
    ['-s', '--fail-with-body', ...headers, `${at.adminUrl}admin/api/v1/warm?${query}`, as, `${prefix}${file}`],
    (error, body) => ended.resolve({ code: error?.code ?? 0, body }),
  )
  return { child, file, ended: ended.promise }
}

async function warm(...request: Parameters<typeof post>) {
  const { code, body } = await (await post(...request)).ended
  return { ...JSON.parse(body), exit: code }
}

/** Posts a lock file whose download does not end until `release` is called. */
async function postStuck(name: string, at: TestMirror = mirror) {
  const { promise: until, resolve: release } = Promise.withResolvers<void>()
  const fault = origin.fault({ kind: 'archive', provider: `acme/${name}` }, { until })
  const posted = await post(`pin=${name}`, lockOf(name), { at })
  await expect.poll(() => fault.hitCount, { timeout: 20_000 }).toBeGreaterThan(0)
  return { ...posted, release }
}

const pinned = (name: string, at: TestMirror = mirror) =>
  expect.poll(async () => (await requestAdmin(at, `/pins/${name}`)).json.items, { timeout: 20_000 })

async function readAudit({ dataDir }: TestMirror) {
  const text = await readFile(join(dataDir, 'state/journals/audit.ndjson'), 'utf8')
  return text.split('\n').flatMap((line) => (line === '' ? [] : JSON.parse(line)))
}

describe.runIf(hasPrograms('curl'))('POST /warm from curl', () => {
  test('caches and pins a lock file for the platforms in the query', async () => {
    const result = await warm('pin=prod&platform=linux_amd64&platform=darwin_arm64', lockOf('alpha'))
    expect(result).toMatchObject({ exit: 0, state: 'done', items: [], pin: { name: 'prod', held: 2 } })
  })

  test('accepts JSON with plain names from curl -d', async () => {
    const body = JSON.stringify({ providers: ['acme/alpha@~> 1.0', { source: 'acme/alphabet' }] }, null, 2)
    const { cached } = await warm('wait=true', body, { as: '-d' })
    expect(cached.sort()).toEqual([itemOf('alpha'), itemOf('alphabet')])
  })

  test.each([
    ['["acme/alpha"]', 'providers'],
    ['{"provider": "acme/alpha"}', 'providers'],
    ['{"modules": {"acme/net/aws": "1.0.0"}}', 'modules'],
    ['{providers: [acme/alpha]}', 'providers'],
    ["'{providers: [acme/alpha]}'", 'providers'],
    ['providers=acme/alpha', 'providers'],
    ['{"platforms": "linux_amd64"}', 'platforms'],
    ['{"lockFiles": "x"}', 'lockFiles'],
    ['{"configuration": ["main.tf"]}', 'configuration'],
  ])('the error for the body %s has a valid example of %s', async (body, field) => {
    const [example = ''] = /\{".*\}$/.exec((await warm('', body, { as: '-d' })).error) ?? []
    expect(JSON.parse(example)).toHaveProperty(field)
    expect(await warm('dryRun=true', example.replace('FILE CONTENTS', ''))).toMatchObject({ exit: 0 })
  })

  test('warms and pins concatenated lock files, also above the size limit of one', async () => {
    const header = `# This file is maintained automatically by "terraform init".\n#${'-'.repeat(600_000)}\n`
    const { pin } = await warm('strict=true&pin=all', header + lockOf('alpha') + header + lockOf('alpha', 'alphabet'))
    expect(pin.items).toEqual([itemOf('alpha'), itemOf('alphabet')])
  })

  test('every replacement of a pin set reports what it dropped', async () => {
    const replace = async (name: string) => (await warm('strict=true&pin=loop', lockOf(name))).pin.dropped
    expect([await replace('alpha'), await replace('alphabet')]).toEqual([[], [itemOf('alpha')]])
    const byName = await runAdminCommand(mirror, 'pin', 'set', 'loop', ...[...'abcde'].map((type) => `acme/${type}`))
    expect(byName.stderr).toContain(`dropped from loop: ${itemOf('alphabet')}`)
    const { stderr } = await runAdminCommand(mirror, 'warm', 'acme/alpha', '--pin', 'loop')
    expect(stderr).toContain('lost 5 names; "terramirror pin show loop"')
    expect(stderr.match(/dropped from loop/g)).toHaveLength(3)
    expect(await replace('alpha')).toEqual([])
  })

  test('accepts platforms that commas separate, as the command does', async () => {
    const platforms = 'linux_amd64,darwin_arm64'
    expect((await warm(`wait=true&platform=${platforms}`, lockOf('alpha'))).cached).toHaveLength(2)
    expect((await runAdminCommand(mirror, 'warm', 'acme/alpha', '--platform', platforms)).stdout).toContain('darwin')
  })

  test.each([
    ['acme/alpha 1.0.0 darwin_arm64', '', 1],
    ['acme/alpha 1.0.0 darwin_arm64', '&platform=linux_amd64', 2],
    [{ source: 'acme/alpha', platforms: ['darwin_arm64'] }, '&platform=linux_amd64', 1],
  ])("the request's platforms add only to the platform in a line: %j%s", async (provider, query, count) => {
    const { cached } = await warm(`wait=true${query}`, JSON.stringify({ providers: [provider] }), { as: '-d' })
    expect(cached).toHaveLength(count)
  })

  test.each([
    ['every provider exists', lockOf('alpha'), 'wait=true', [], 0],
    ['a provider is missing', lockOf('alpha', 'none'), 'wait=true', [], 1],
    ['a dry run finds a missing provider', lockOf('none'), 'wait=true&dryRun=true', ['--dry-run'], 1],
    ['something is not covered', lockOf('alpha'), 'wait=true&client=tofu', ['--for', 'tofu'], 1],
    ['strict is named', lockOf('alpha'), 'strict=true&client=tofu', ['--for=tofu', '--strict'], 1],
    ['a gap is accepted', lockOf('alpha'), 'wait=true&strict=false&client=tofu', ['--for=tofu', '--no-strict'], 0],
    ['a dry run finds a gap', lockOf('alpha'), 'wait=true&dryRun=true&client=tofu', ['--for=tofu', '--dry-run'], 1],
    ['nothing is locked', lockOf(), 'strict=true', ['--strict'], 0],
    ['there is nothing to pin', lockOf(), 'pin=empty', ['--pin', 'empty'], 1],
  ])('curl succeeds or fails like the warm command if %s', async (_, lock, query, flags, fails) => {
    const { file, ended } = await post(query, lock)
    const { code, body } = await ended
    const command = await runAdminCommand(mirror, 'warm', '--lock-file', file, ...flags)
    expect([code, command.code !== 0], body).toEqual([fails * 22, fails === 1])
  })

  test('a partly failed warm lists the failed items, and only adds to the pin set', async () => {
    await warm('pin=partial', lockOf('alpha'))
    expect(await warm('pin=partial', lockOf('alphabet', 'none'))).toMatchObject({
      code: 'WARM_FAILED',
      items: [{ item: expect.stringContaining('acme/none') }],
      pin: { items: [itemOf('alpha'), itemOf('alphabet')], incomplete: expect.any(String) },
    })
  })

  test.each([
    ['plain', '', expect.stringContaining('strict=false')],
    ['partial-result', '&strict=false', undefined],
  ])('a %s warm that does not cover everything only adds to its pin set', async (name, query, error) => {
    await warm(`pin=${name}`, lockOf('alpha'))
    const result = await warm(`pin=${name}&client=tofu${query}`, lockOf('alphabet'))
    const set = { items: [itemOf('alpha'), itemOf('alphabet')], incomplete: expect.any(String) }
    expect([result.error, result.pin]).toMatchObject([error, set])
    const body = { jobs: [result.id] }
    expect((await requestAdmin(mirror, `/pins/${name}`, { method: 'PUT', body })).json).toMatchObject(set)
  })

  test('reports the failed items instead of a pin error if nothing could be fetched', async () => {
    const { error, pin } = await warm('pin=unwritten', lockOf('none'))
    expect([error, pin]).toEqual([expect.stringContaining('could not be fetched'), undefined])
  })

  test.each(['curl', 'command'])(
    'marks the existing pin set as incomplete if nothing could be fetched: %s',
    async (name) => {
      const file = join(mirror.directory, 'next-week.hcl')
      const exportStrictly = () => runAdminCommand(mirror, 'export', `${file}.tar`, '--pins', name)
      await writeFile(file, lockOf('none'))
      await warm(`pin=${name}`, lockOf('alpha'))
      if (name === 'curl') expect((await warm('pin=curl', lockOf('none'))).code).toBe('WARM_FAILED')
      else expect((await runAdminCommand(mirror, 'warm', '--lock-file', file, '--pin', name)).code).toBe(2)
      await pinned(name).toEqual([itemOf('alpha')])
      expect(await exportStrictly()).toMatchObject({ code: 1, stderr: expect.stringContaining('is incomplete') })
      await warm(`pin=${name}`, lockOf('alpha'))
      expect((await exportStrictly()).code).toBe(0)
    },
  )

  test('explains why a body is not a usable lock file, and warns if it has no providers', async () => {
    expect((await warm('wait=true', lockOf('alpha'), { as: '--data' })).error).toContain('--data-binary')
    expect((await warm('', Buffer.from(`\ufeff${lockOf('alpha')}`, 'utf16le'))).error).toContain('UTF-16')
    expect((await warm('', '')).error).toContain('body: empty')
    expect((await warm('wait=true', lockOf())).warnings).toEqual([expect.stringContaining('nothing to warm')])
  })

  test.each([
    ['--form', 'file=@'],
    ['--form', 'file=<'],
    ['--data-binary', ''],
    ['--data-raw', '@'],
    ['--data-urlencode', '@'],
  ])('says how to send a lock file after curl %s %sFILE', async (as, prefix) => {
    const error = expect.stringContaining('curl --data-binary @FILE')
    const code = 'REQUEST_INVALID'
    expect(await warm('strict=true', lockOf('alpha'), { as, prefix })).toMatchObject({ code, error })
  })

  test('every warm and pin request rejects a lock file that has lost its line breaks', async () => {
    const text = `${lockOf('alpha').replaceAll('\n', ' ')}\n`
    const rejection = expect.stringContaining('has lost its line breaks')
    expect((await warm('strict=true', text)).error).toEqual(rejection)
    const root = join(mirror.directory, 'flattened')
    const file = join(root, '.terraform.lock.hcl')
    await mkdir(root)
    await Promise.all([writeFile(file, text), writeFile(join(root, 'main.tf'), 'locals {}\n')])
    for (const args of [
      ['warm', '--lock-file', file],
      ['warm', root],
      ['warm', root, '--dry-run'],
      ['pin', 'set', 'flattened', 'acme/alpha', '--lock-file', file],
    ])
      expect(await runAdminCommand(mirror, ...args), args.join(' ')).toMatchObject({ code: 2, stderr: rejection })
  })

  test('pins the warmed items even if the client disconnects', async () => {
    const { child, ended, release } = await postStuck('dropped')
    child.kill()
    await ended
    release()
    await pinned('dropped').toEqual([itemOf('dropped')])
  })

  test('a slow warm job keeps the pins that a later request has added', async () => {
    const { ended, release } = await postStuck('overtaken')
    await requestAdmin(mirror, '/pins/overtaken', { method: 'PUT', body: { items: [itemOf('alpha')] } })
    release()
    expect(JSON.parse((await ended).body).pin.items).toEqual([itemOf('alpha'), itemOf('overtaken')])
    expect((await warm('pin=overtaken', lockOf('alpha'))).pin.items).toEqual([itemOf('alpha')])
  })

  test('reads a body without a Content-Type, and a lock file of one line', async () => {
    const statusOf = async (body: string) => {
      const sent = ['-s', '-o', '/dev/null', '-w', '%{http_code}', '-H', 'Content-Type:', '--data-binary', body]
      const trust = [
        '-H',
        `Authorization: Bearer ${await readAdminToken(mirror)}`,
        '--cacert',
        `${mirror.dataDir}/trust/ca.pem`,
      ]
      return (await promisify(execFile)('curl', [...sent, ...trust, `${mirror.adminUrl}admin/api/v1/warm`])).stdout
    }
    const bodies = [
      '',
      '{ "providers": [{ "source": "acme/alpha" }] }',
      `provider "${HOST}/acme/alpha" { version = "1.0.0" }`,
    ]
    expect(await Promise.all(bodies.map(statusOf))).toEqual(['202', '202', '202'])
  })

  test('fails and pins nothing if the job is cancelled', async () => {
    const { ended } = await postStuck('cancelled')
    await requestAdmin(mirror, `/jobs/${(await requestAdmin(mirror, '/jobs')).json.items[0].id}`, { method: 'DELETE' })
    expect(JSON.parse((await ended).body)).toMatchObject({ code: 'WARM_FAILED', state: 'cancelled' })
    expect((await requestAdmin(mirror, '/pins/cancelled')).status).toBe(404)
    const [last] = (await requestAdmin(mirror, '/audit?action=pin')).json.items
    expect(last).toMatchObject({ result: 'failed', code: 'JOB_CANCELLED' })
  })

  test('a waiting request fails when the mirror stops, and the job pins after the restart', async () => {
    const { ended, release } = await postStuck('stopped')
    await mirror.stop()
    expect(await ended).toEqual({ code: 22, body: expect.stringContaining('JOB_UNFINISHED') })
    release()
    await mirror.start()
    await pinned('stopped').toEqual([itemOf('stopped')])
  })

  test('a warm is audited and pinned even if the mirror is killed while the request waits', async () => {
    await using own = await spawnMirror({ origin })
    const { ended, release } = await postStuck('killed', own)
    await expect.poll(async () => (await readAudit(own)).map(({ action }) => action)).toEqual(['pin', 'warm'])
    await own.kill()
    expect((await ended).code).not.toBe(0)
    release()
    await own.start()
    await pinned('killed', own).toEqual([itemOf('killed')])
  })
})

describe('the verdict of a warm job', () => {
  const get = async (path: string) => (await requestAdmin(mirror, path)).json
  const start = (query: string, ...names: string[]) =>
    requestAdmin(mirror, `/warm?${query}`, { method: 'POST', body: { lockFiles: [lockOf(...names)] } })
  const listJobs = async () => (await runAdminCommand(mirror, 'jobs')).stdout

  test.each([
    ['everything is cached', '', ['alpha'], true],
    ['a provider is missing', '', ['alpha', 'none'], false],
    ['something is not covered', 'client=tofu', ['alpha'], false],
    ['a gap is accepted', 'client=tofu&strict=false', ['alpha'], true],
  ])('is the same for a caller who waits, polls or follows events if %s', async (_, query, names, succeeded) => {
    const expected = { succeeded, cached: [itemOf('alpha')] }
    const waited = await start(`wait=true&${query}`, ...names)
    expect([waited.status, waited.json]).toMatchObject([succeeded ? 201 : 422, expected])
    const { json: job } = await start(`wait=false&${query}`, ...names)
    expect(job).not.toHaveProperty('succeeded')
    const { text: events } = await requestAdmin(mirror, `/jobs/${job.id}/events`)
    expect(events.trim().split('\n').at(-1)).toContain(`"succeeded":${succeeded}`)
    expect(await get(`/jobs/${job.id}?outcome=failed`)).toMatchObject(expected)
    expect((await get('/jobs')).items[0]).toMatchObject({ id: job.id, succeeded })
  })

  test.each([
    [[], 1, 'failed'],
    [['--strict'], 1, 'failed'],
    [['--no-strict'], 0, 'succeeded'],
  ])('of warm --detach %j decides the exit code of jobs watch', async (flags, code, verdict) => {
    const file = join(mirror.directory, 'detached.hcl')
    await writeFile(file, lockOf('alpha'))
    const started = await runAdminCommand(mirror, 'warm', '--lock-file', file, '--for=tofu', '--detach', ...flags)
    const id = started.stdout.trim()
    expect([started.code, (await runAdminCommand(mirror, 'jobs', 'watch', id)).code]).toEqual([0, code])
    expect(await listJobs()).toMatch(new RegExp(`${id} +warm +done .* 0 +${verdict} +\\S`))
  })

  test('stays strict across restarts, during the job and after it', async () => {
    const { promise: until, resolve: release } = Promise.withResolvers<void>()
    origin.fault({ kind: 'archive', provider: 'acme/resumed' }, { until })
    const { id } = (await start('client=tofu', 'resumed')).json
    await mirror.stop()
    release()
    await mirror.start()
    await requestAdmin(mirror, `/jobs/${id}/events`)
    await mirror.stop()
    await mirror.start()
    expect(await get(`/jobs/${id}`)).toMatchObject({ state: 'done', succeeded: false, cached: [itemOf('resumed')] })
  })
})

describe('POST /warm options', () => {
  const providers = [{ source: 'acme/alpha' }]
  const postWarm = (query: string, body: object, token?: string) =>
    requestAdmin(mirror, `/warm?${query}`, { method: 'POST', body, ...(token && { token }) })

  test.each([
    ['', { providers }, 202],
    ['', {}, 202],
    ['', { modules: [{ source: 'git::https://git.example/acme/net//a b?ref=v1.0.0' }], dryRun: true }, 200],
    ['dryRun=true', { providers: [{ source: 'acme/none' }] }, 200],
    ['', { providers, wait: true }, 201],
    ['wait=false&pin=later', { providers }, 202],
    ['wait=true', {}, 400],
    ['wait=false&strict=true', { providers }, 202],
    ['strict=false', { providers }, 202],
    ['wait=false&strict=true&dryRun=true', { providers: [{ source: 'acme/none' }] }, 422],
    ['platform=linux_amd64,', { providers }, 400],
    ['pin=a&dryRun=true', { providers }, 400],
    ['pin=No/Name', { providers }, 400],
    ['wiat=true', { providers }, 400],
  ])('/warm?%s with the body %j responds with %i', async (query, body, status) => {
    expect((await postWarm(query, body)).status).toBe(status)
  })

  test('a read-only operator cannot pin through /warm', async () => {
    expect((await postWarm('pin=denied', { providers }, READER)).status).toBe(403)
    expect((await readAudit(mirror)).at(-1)).toMatchObject({ who: 'reader', result: 'refused' })
  })
})

describe('addresses in the API', () => {
  const send = (path: string, body: object, method = 'POST') => requestAdmin(mirror, path, { method, body })
  const exported = async (query: string) => {
    const { status, headers } = await requestAdmin(mirror, `/export?${encodeURI(query)}`)
    return [status, Number(headers['terramirror-items']), decodeURI(String(headers['terramirror-warning'] ?? ''))]
  }
  beforeAll(async () => {
    const sources = ['acme/alpha@v1.0.0', 'acme/alphabet 1.0.0', 'acme/both', `${OTHER}/acme/both`]
    const { status, text } = await send('/warm?wait=true&platform=all', {
      providers: sources.map((source) => ({ source })),
    })
    expect(status, text).toBe(201)
  })

  test.each(['acme/alpha', 'Acme/Alpha', 'acme/alpha@1.0.0', `${HOST}/acme/alpha@1.0.0`])(
    '%s means the same provider in every request',
    async (address) => {
      expect(await exported(`prefix=${address}`)).toEqual([200, 2, ''])
      expect((await send('/verify', { prefix: address })).status).toBe(202)
      expect((await send('/pins/named', { items: [address] }, 'PUT')).json.held).toBe(2)
      expect((await send('/refresh', { address })).json.address).toBe(`${HOST}/acme/alpha`)
      expect((await requestAdmin(mirror, `/explain?address=${address}`)).json.address).toBe(`${HOST}/acme/alpha`)
    },
  )

  test('package list filters are case-insensitive', async () => {
    const { json } = await requestAdmin(mirror, '/packages?origin=Registry.Terraform.io&namespace=Acme&type=Alpha')
    expect(json.items).toHaveLength(2)
  })

  test.each([
    ['prefix=acme/none', 'nothing that is cached matches "acme/none"'],
    ['prefix=acme/both', 'is cached from 2 origins'],
    ['since=2999-01-01T00:00:00Z', 'no item matches all filters'],
  ])('an export with %s says why it is empty', async (query, reason) => {
    const { status, json } = await requestAdmin(mirror, `/export?${query}`)
    expect([status, json.problems]).toEqual([422, [expect.stringContaining(reason)]])
    expect(await exported(`${query}&strict=false`)).toEqual([200, 0, expect.stringContaining(reason)])
  })
})
