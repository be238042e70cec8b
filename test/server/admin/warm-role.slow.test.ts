import { randomUUID } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { type InProcessTestMirror, prepareMirrorDirectory, startMirror } from '../../fixtures/mirror-fixture.ts'
import { findGitHttpBackend } from '../../fixtures/origin/git-host.ts'
import type { TestOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { startReleaseSite } from '../../fixtures/release-site.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { createIdentityConfig, TestJwtSigningKey } from '../access/issuer.ts'
import { getTestToken, SHARED_REGISTRY_HOST as HOST, startTwoTeamsOrigin } from '../access/two-teams.ts'
import { createCaller, lockFileOf, warmRoleConfig } from './warm-role-fixture.ts'

const opened = new AsyncDisposableStack()
const issuer = new TestJwtSigningKey()
let origin: TestOrigin
let mirror: InProcessTestMirror
let hasReloaded = false

const callerWith = (token: string) => createCaller(() => mirror, token)
const operator = callerWith(getTestToken('main'))
const red = callerWith(getTestToken('red'))
const blue = callerWith(getTestToken('blue'))
const asProject = (project: unknown) => callerWith(issuer.jwt({ project }))
const RED_WIDGET = { providers: ['red/widget@1.0.0'] }
const gitSource = (path: string) => `git::https://${HOST}/git/${path}`
const callOf = (source: string) => `module "a" {\n  source = "${source}"\n}\n`

function configWith(more: Parameters<typeof warmRoleConfig>[0] = {}) {
  return warmRoleConfig({
    git: { [HOST]: { include: ['git/red/*', 'git/blue/net'], address: origin.address } },
    hosts: { [HOST]: { caFile: './origin-ca.pem' } },
    ...more,
  })
}

async function reload(more: Parameters<typeof configWith>[0]): Promise<void> {
  hasReloaded = true
  await mirror.reload(configWith(more))
}

/** The settings for one identity that all projects match. */
function withProjects(pins = ['ci-{project}', 'ci-{project}.*']) {
  return { auth: { identities: [createIdentityConfig(origin, { admin: { role: 'warm', pins } })] } }
}

function runAs(token: string, ...args: string[]) {
  const connection = ['--server', mirror.adminUrl, '--ca-file', join(mirror.dataDir, 'trust/ca.pem')]
  return runCommand([...args, ...connection], { TERRAMIRROR_ADMIN_TOKEN: getTestToken(token) })
}

/** All that a response says about items, with `name` replaced, so that the responses for two names can be compared. */
function describeResult({ items, coverage, warnings, outcomes, cached }: Record<string, unknown>, name: string) {
  return JSON.stringify({ items, coverage, warnings, outcomes, cached }).replaceAll(name, 'NAME')
}

beforeAll(async () => {
  origin = opened.use(await startTwoTeamsOrigin())
  issuer.publishAt(origin)
  mirror = opened.use(await startMirror({ origin, config: configWith() }))
  await operator.warm({ providers: ['blue/widget@1.0.0'], modules: ['blue/net/aws@1.0.0'], pin: 'blue-live' })
})
afterEach(async () => {
  origin.reset()
  if (hasReloaded) await mirror.reload(configWith())
  hasReloaded = false
})
afterAll(() => opened.disposeAsync())

test('the commands of a pipeline work with the role, and print no denial', async () => {
  const directory = join(mirror.directory, 'code')
  await mkdir(directory)
  await writeFile(join(directory, 'main.tf'), callOf(`${HOST}/red/net/aws`))
  await writeFile(join(directory, '.terraform.lock.hcl'), lockFileOf('red/widget', '1.0.0'))
  const run = async (...args: string[]) => {
    const { code, stdout, stderr } = await runAs('red', ...args)
    expect(code, stdout + stderr).toBe(0)
    expect(stdout + stderr).not.toMatch(/warning|role|blue/)
    return stdout + stderr
  }
  mirror.clearLog()
  expect(await run('warm', directory, '--dry-run')).toContain('red/widget 1.0.0')
  expect(await run('warm', directory, '--pin', 'red-code')).toContain('pinned as red-code: 2 cached')
  const [id] = await red.listJobIds()
  expect(await run('jobs')).toContain(id)
  for (const command of ['show', 'watch', 'cancel']) await run('jobs', command, id)
  await run('pin', 'set', 'red-copy', '--job', id)
  expect(await run('pin', 'list')).toMatch(/red-code.*red-copy/s)
  expect(await run('pin', 'show', 'red-code')).toContain('red/net/aws 1.1.0')
  await run('pin', 'delete', 'red-copy')
  expect(mirror.logText).not.toContain('ROLE_INSUFFICIENT')
})

test("commands on the server find the mirror by its configuration, in which the role's tokens have policies", async () => {
  const port = new URL(mirror.adminUrl).port
  const connection = ['--config', join(mirror.directory, 'config.yaml'), '--set', `admin.listen.port=${port}`]
  for (const args of [
    ['list'],
    ['warm', 'red/widget@1.0.0'],
    ['export', join(mirror.directory, 'red.tar'), 'red/widget'],
  ]) {
    const { code, stdout, stderr } = await runCommand([...args, ...connection])
    expect(code, stdout + stderr).toBe(0)
  }
})

test('the role cannot read the metrics', async () => {
  expect((await red.send('GET //metrics')).status).toBe(403)
  expect((await operator.send('GET //metrics')).status).toBe(200)
})

describe('pin sets', () => {
  test('a team can neither change nor read the set of another team, nor tell that it exists', async () => {
    const { id } = await red.warm(RED_WIDGET)
    const before = (await operator.send('GET /pins/blue-live')).json
    for (const name of ['blue-live', 'blue-absent', 'redder', '%62lue-live']) {
      const responses = [
        await red.send(`GET /pins/${name}`),
        await red.send(`DELETE /pins/${name}`),
        await red.send(`PUT /pins/${name}`, { jobs: [id] }),
        await red.send(`POST /warm?pin=${name}`, { ...RED_WIDGET, pin: 'red' }),
        await red.send('POST /warm', { ...RED_WIDGET, pin: decodeURIComponent(name) }),
      ]
      expect(responses.map(({ status }) => status)).toEqual([403, 403, 403, 403, 403])
    }
    for (const name of ['RED-a', 'red-%2F..%2Fblue-live', 'red-a%0A'])
      expect((await red.send(`PUT /pins/${name}`, { jobs: [id] })).status).toBe(400)
    expect((await operator.send('GET /pins/blue-live')).json).toEqual(before)
  })

  test('the first page of a team has its own sets, even if those of others sort before them', async () => {
    await red.warm({ ...RED_WIDGET, pin: 'red' })
    expect((await red.send('GET /pins?limit=1')).json.items).toMatchObject([{ name: 'red' }])
    expect((await blue.send('GET /pins?limit=1')).json).toMatchObject({ items: [{ name: 'blue-live' }], next: null })
  })

  test('a team is told only of its own damaged sets', async () => {
    await mirror.stop()
    for (const name of ['red-torn', 'blue-torn'])
      await writeFile(join(mirror.dataDir, 'state/records/pins', `${name}.json`), '{')
    await mirror.start()
    const { damaged } = (await red.send('GET /pins')).json
    for (const name of ['red-torn', 'blue-torn']) await operator.send(`DELETE /pins/${name}`)
    expect(damaged).toEqual(['red-torn'])
  })

  test('a team pins neither named items, nor lock files, nor the jobs of others', async () => {
    const own = await red.warm(RED_WIDGET)
    const other = await blue.warm({ providers: ['blue/widget@1.0.0'] })
    const put = async (body: object) => (await red.send('PUT /pins/red-put', body)).status
    expect(await put({ items: ['blue/widget'], jobs: [own.id] })).toBe(403)
    expect(await put({ lockFiles: [lockFileOf('blue/widget', '1.0.0')] })).toBe(403)
    expect(await put({ jobs: [own.id, other.id] })).toBe(404)
    expect((await red.send('GET /pins/red-put')).status).toBe(404)
    expect(await put({ jobs: [own.id] })).toBe(200)
  })
})

describe('jobs', () => {
  test('the job of anyone else looks like one that does not exist, and only its owner cancels it', async () => {
    const hang = origin.fault({ kind: 'archive' }, { hang: true })
    const { id } = (await blue.send('POST /warm', { providers: ['blue/widget@1.1.0'] })).json
    const ofOperator = (await operator.listJobIds()).at(-1)
    for (const line of ['GET /jobs/ID', 'GET /jobs/ID/events', 'DELETE /jobs/ID']) {
      const describeError = async (job: string) => {
        const { status, json } = await red.send(line.replace('ID', job))
        return `${status} ${JSON.stringify({ ...json, request_id: '' }).replaceAll(job, 'ID')}`
      }
      const missing = await describeError('000000000-0000')
      expect(missing).toMatch(/^404 /)
      expect([await describeError(id), await describeError(ofOperator)]).toEqual([missing, missing])
    }
    expect(await blue.listJobIds()).toContain(id)
    expect(await red.listJobIds()).not.toContain(id)
    expect(await red.listJobIds()).not.toContain(ofOperator)
    expect((await operator.send(`GET /jobs/${id}`)).json.owner).toEqual({ token: 'blue' })
    await origin.until(() => hang.hitCount > 0)
    expect((await blue.send(`DELETE /jobs/${id}`)).json.state).toBe('cancelled')
  })

  test('a request cannot choose its owner or policy', async () => {
    const limitedTo = { owner: { token: 'blue' }, policy: 'blue' }
    expect((await red.send('POST /warm', { ...RED_WIDGET, limitedTo })).status).toBe(400)
  })

  test('an identity warms under its policy, and each subject owns its jobs, whatever its display name', async () => {
    const admin = { role: 'warm', pins: ['red-*'] }
    const identities = ['red', 'twin'].map((name) =>
      createIdentityConfig(origin, { name, claims: { team: name }, admin }),
    )
    await reload({ auth: { identities } })
    const as = (team: string, sub: string) => callerWith(issuer.jwt({ team, sub, repository: 'red' }))
    const job = await as('red', 'one').warm({ providers: ['red/widget@1.0.0', 'blue/widget@1.0.0'], pin: 'red-oidc' })
    expect(job).toMatchObject({ startedBy: 'red', pin: { items: [`${HOST}/red/widget 1.0.0 linux_amd64`] } })
    expect(await as('red', 'one').listJobIds()).toEqual([job.id])
    for (const other of [as('red', 'two'), as('twin', 'one'), red])
      expect(await other.listJobIds()).not.toContain(job.id)
  })
})

describe('an identity whose pins have a claim', () => {
  beforeEach(() => reload(withProjects()))

  test('each project warms, lists and deletes only its own sets', async () => {
    const sets = [
      ['pay', 'ci-pay'],
      ['pay', 'ci-pay.live'],
      ['pay-ments', 'ci-pay-ments'],
      [4711, 'ci-4711'],
      ['x'.repeat(97), `ci-${'x'.repeat(97)}`],
    ] as const
    for (const [project, pin] of sets)
      expect(await asProject(project).warm({ ...RED_WIDGET, pin })).toMatchObject({ pin: { name: pin } })
    const pay = asProject('pay')
    expect((await pay.send('GET /pins')).json.items).toMatchObject([{ name: 'ci-pay' }, { name: 'ci-pay.live' }])
    const [id] = await pay.listJobIds()
    const responses = [
      await pay.send('GET /pins/ci-pay-ments'),
      await pay.send('DELETE /pins/ci-pay-ments'),
      await pay.send('PUT /pins/ci-pay-ments', { jobs: [id] }),
      await pay.send('POST /warm', { ...RED_WIDGET, pin: 'ci-pay-ments' }),
    ]
    const error = expect.stringContaining('may use only the pin sets ci-pay, ci-pay.*, not ci-pay-ments')
    for (const response of responses) expect(response).toMatchObject({ status: 403, json: { error } })
    for (const [project, pin] of sets) expect((await asProject(project).send(`DELETE /pins/${pin}`)).status).toBe(204)
  })

  test.each([
    [undefined, 'ci-undefined', 'the JWT has no claim "project"'],
    [null, 'ci-null', 'but is null'],
    [true, 'ci-true', 'but is true'],
    [1.5, 'ci-1.5', 'but is 1.5'],
    [2 ** 53, `ci-${2 ** 53}`, 'too large a number'],
    ['', 'ci-.live', 'but is ""'],
    ['Pay', 'ci-pay', 'but is "Pay"'],
    ['pay/ments', 'ci-pay-ments', 'but is "pay/ments"'],
    ['pay.live', 'ci-pay.live', 'but is "pay.live"'],
    ['*', 'ci-pay', 'but is "*"'],
    [['pay'], 'ci-pay', 'but is ["pay"]'],
    ['pay\n', 'ci-pay', 'but is "pay\\n"'],
    ['"\u001b[2J\u009b\u202e\u2028', 'ci-pay', 'but is "\\"\\u001b[2J???"'],
    ['x'.repeat(98), `ci-${'x'.repeat(97)}`, 'longer than 100 characters'],
  ])('the value %j cannot use %s, and the 403 says why', async (project, name, reason) => {
    const { status, json } = await asProject(project).send(`DELETE /pins/${name}`)
    expect(status).toBe(403)
    expect(json.error).toContain(`may not use the pin set ${name}; no set matches ci-{project} or ci-{project}.*, `)
    expect(json.error).toContain(reason)
  })

  test('a nested claim counts, and a missing claim costs only its own entry', async () => {
    await reload(withProjects(['ci-{project}', 'pod-{kubernetes.io.namespace}']))
    const pod = callerWith(issuer.jwt({ 'kubernetes.io': { namespace: 'shop' } }))
    expect(await pod.warm({ ...RED_WIDGET, pin: 'pod-shop' })).toMatchObject({ pin: { name: 'pod-shop' } })
    expect((await pod.send('GET /pins/ci-shop')).json.error).toContain(
      'only the pin sets pod-shop, not ci-shop; no set matches ci-{project}, because the JWT has no claim',
    )
  })

  test.each([
    ['one', 'two'],
    ['One', 'Two'],
  ])('the projects %s and %s do not share jobs, even with the same sub', async (one, two) => {
    const { id } = await asProject(one).warm(RED_WIDGET)
    expect(await asProject(one).listJobIds()).toEqual([id])
    expect(await asProject(two).listJobIds()).toEqual([])
    for (const line of [`GET /jobs/${id}`, `GET /jobs/${id}/events`, `DELETE /jobs/${id}`])
      expect((await asProject(two).send(line)).status).toBe(404)
  })
})

describe('policies', () => {
  const requests: Record<string, (team: string) => object> = {
    'a named provider': (team) => ({ providers: [`${team}/widget@1.0.0`] }),
    'a range': (team) => ({ providers: [`${team}/widget@~> 1.0`], platforms: ['all'] }),
    'a lock file': (team) => ({ lockFiles: [lockFileOf(`${team}/widget`, '1.0.0')] }),
    'a module': (team) => ({ modules: [`${team}/net/aws@1.0.0`] }),
    'posted files': (team) => ({ configuration: { 'main.tf': callOf(`${HOST}/${team}/net/aws`) } }),
  }

  test.each(Object.entries(requests))('%s of another team looks like one that does not exist', async (_, request) => {
    for (const run of [red.plan, red.warm]) {
      const hidden = describeResult(await run(request('blue')), 'blue')
      expect(hidden).toContain('is not available at this mirror')
      expect(hidden).toBe(describeResult(await run(request('gone')), 'gone'))
    }
    expect(origin.requests).toEqual([])
  })

  test('the policy applies to what a module calls, and to programs', async () => {
    await using site = await startReleaseSite()
    await reload({ programs: site.programs })
    publishModuleFiles(origin, 'red/outer/aws', '1.0.0', { 'main.tf': callOf(`${HOST}/blue/net/aws`) })
    const job = await red.warm({
      modules: ['red/outer/aws'],
      providers: ['releases.hashicorp.com/hashicorp/terraform@1.9.0'],
    })
    expect(job).toMatchObject({ cached: [`${HOST}/red/outer/aws 1.0.0`], outcomes: { notPublished: 2 } })
    expect(site.requests).toEqual([])
  })

  test('naming a hidden item neither counts as its use, nor reveals that it was republished', async () => {
    await origin.publish({ provider: 'blue/twice', version: '1.0.0', platforms: ['linux_amd64'] })
    const request = (name: string) => ({ lockFiles: [lockFileOf(`blue/${name}`, '1.0.0')] })
    await operator.warm(request('twice'))
    await origin.publish({ provider: 'blue/twice', version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 4_321 })
    await operator.send('POST /refresh', { address: `${HOST}/blue/twice`, version: '1.0.0' })
    expect(JSON.stringify(await blue.warm(request('twice')))).toContain('republished')
    const readPackages = async () => (await operator.send('GET /packages?type=twice')).json.items
    // The mirror adds the h1 hash to the row in the background.
    await expect.poll(readPackages).toMatchObject([{ hashes: expect.arrayContaining([expect.stringMatching(/^h1:/)]) }])
    const before = await readPackages()
    const hidden = describeResult(await red.warm(request('twice')), 'twice')
    expect(hidden).toBe(describeResult(await red.warm(request('never')), 'never'))
    expect(before).toMatchObject([{ lastUsedAt: expect.any(String) }])
    expect(await readPackages()).toEqual(before)
  })

  test('a token without a named policy obeys the global one, and operators do not', async () => {
    const policy = { providers: { include: [`${HOST}/red/*`] } }
    await reload({ policy, tokens: { plain: { role: 'warm', pins: ['plain'] } } })
    const request = { providers: ['red/widget@1.0.0', 'blue/widget@1.0.0'] }
    expect((await callerWith(getTestToken('plain')).warm(request)).cached).toHaveLength(1)
    expect((await operator.warm(request)).cached).toHaveLength(2)
  })

  test('a team does not read the rules of a policy that only reports', async () => {
    await reload({ policy: { enforce: false, providers: { exclude: [`${HOST}/red/*`] } } })
    for (const run of ['plan', 'warm'] as const) {
      expect(JSON.stringify(await operator[run](RED_WIDGET))).toContain('would be hidden')
      expect(JSON.stringify(await red[run](RED_WIDGET))).not.toContain('would be hidden')
    }
  })
})

describe('bans', () => {
  const policy = {
    versions: { [`${HOST}/*/widget`]: '!= 1.1.0', [`${HOST}/acme/net/aws`]: '!= 1.1.0' },
    modules: { exclude: [`${HOST}/red/net/*`] },
    git: { exclude: [`${HOST}/git/red/bad`] },
  }
  const exportSets = (pattern: string) =>
    runAs('main', 'export', join(mirror.directory, `${randomUUID()}.tar`), '--pins', pattern)
  const locksBanned = { lockFiles: [lockFileOf('red/widget', '1.1.0')] }

  test.each([
    ['a locked version', locksBanned],
    ['an exact version', { providers: ['red/widget@1.1.0'] }],
    ['a range with no other version', { providers: ['red/widget@> 1.0.0'] }],
    [
      'a range in a file',
      {
        configuration: {
          'main.tf': `terraform {\n  required_providers {\n    widget = { source = "${HOST}/red/widget", version = "> 1.0.0" }\n  }\n}\n`,
        },
      },
    ],
    ['a module version', { modules: ['acme/net/aws@1.1.0'] }],
    ['an excluded module', { configuration: { 'main.tf': callOf(`${HOST}/red/net/aws`) } }],
    ['an excluded repository', { configuration: { 'main.tf': callOf(gitSource('red/bad')) } }],
  ])('a warm that needs %s fails and says why, but stops no export', async (_, request) => {
    await red.warm({ providers: ['acme/widget@1.0.0'], pin: 'red-ban' })
    await reload({ policy })
    expect((await red.plan(request)).items).toMatchObject([{ outcome: 'refused' }])
    for (const others of [[], ['red/widget@1.0.0']]) {
      const providers = [...('providers' in request ? request.providers : []), ...others]
      const job = await red.warm({ ...request, providers, pin: 'red-ban' })
      const reason = expect.stringContaining('is banned at this mirror')
      expect(job).toMatchObject({ succeeded: false, items: [{ code: 'ITEM_BANNED', reason }] })
      expect(await exportSets('red-ban*')).toMatchObject({
        code: 0,
        stderr: expect.stringContaining('because of a ban'),
      })
    }
  })

  test.each([
    ['a named item', { providers: ['red/absent'] }],
    ['a gap', { checkout: { notCovered: [{ file: 'main.tf', reason: 'unreadable', remedy: 'Fix it.' }] } }],
  ])('a ban does not hide that the set also lacks %s', async (_, request) => {
    await reload({ policy })
    await red.warm({ ...locksBanned, modules: ['acme/net/aws'], ...request, pin: 'red-gap' })
    expect((await exportSets('red-gap')).stderr).toContain('the pin set red-gap is incomplete')
  })

  test.each([
    ['red/widget@1.1.0', 0],
    ['red/widget@1.0.0', 1],
  ])('once a ban is lifted, the export of a set that had %s before exits with %d', async (earlier, code) => {
    await red.warm({ providers: [earlier], pin: 'red-lifted' })
    await reload({ policy })
    await red.warm({ ...locksBanned, pin: 'red-lifted' })
    await reload({})
    const stderr = expect.stringContaining(`last warmed while ${HOST}/red/widget 1.1.0 was banned`)
    expect(await exportSets('red-lifted')).toMatchObject({ code, stderr })
  })

  test('a range gets the newest version that is not banned', async () => {
    await reload({ policy })
    const job = await red.warm({ providers: ['red/widget'] })
    expect(job).toMatchObject({ succeeded: true, cached: [`${HOST}/red/widget 1.0.0 linux_amd64`] })
  })

  test('a team learns nothing of a ban on the items of another team', async () => {
    await reload({ policy })
    const job = await red.warm({ providers: ['blue/widget@1.1.0', 'blue/widget@> 1.0.0'] })
    expect(job.outcomes).toMatchObject({ notPublished: 2 })
    expect(origin.requests).toEqual([])
  })
})

describe.runIf(findGitHttpBackend())('git repositories', () => {
  beforeAll(async () => {
    const net = opened.use(await TestGitRepository.create())
    const commit = await net.commit({ 'main.tf': '# net\n' })
    for (const team of ['red', 'blue']) origin.serveGit(`${team}/net`, net)
    const outer = opened.use(await TestGitRepository.create())
    await outer.commit({ 'main.tf': '', '.gitmodules': `[submodule "net"]\npath = net\nurl = ../../blue/net\n` })
    outer.git('update-index', '--add', '--cacheinfo', `160000,${commit},net`)
    outer.git('commit', '--message', 'Add a submodule')
    origin.serveGit('red/outer', outer)
    await blue.warm({ modules: [gitSource('blue/net')] })
    origin.reset()
  })

  test.each([`git::https://${HOST}/git/blue/NAME`, `git::ssh://git@${HOST}/git/blue/NAME.git?ref=main`])(
    'the repository %s of another team looks like one that is not served',
    async (source) => {
      const request = (name: string) => ({ configuration: { 'main.tf': callOf(source.replace('NAME', name)) } })
      for (const run of [red.plan, red.warm]) {
        const hidden = describeResult(await run(request('net')), 'blue/net')
        expect(hidden).toContain('or is not allowed for you')
        expect(hidden).toBe(describeResult(await run(request('gone')), 'blue/gone'))
      }
      expect(origin.requests).toEqual([])
    },
  )

  test('a source that would bypass the mirror does not reveal that a hidden host is served', async () => {
    const request = { configuration: { 'main.tf': callOf(`git::ssh://me@${HOST}:2222/git/blue/net`) } }
    expect(JSON.stringify(await blue.plan(request))).toContain('bypasses the mirror')
    expect(JSON.stringify(await red.plan(request))).not.toContain('bypasses the mirror')
  })

  test('a team pins its repository, but not a submodule of another team', async () => {
    const { pin, outcomes } = await red.warm({ modules: [gitSource('red/outer')], pin: 'red-git' })
    expect([pin.items, outcomes.refused]).toEqual([[gitSource('red/outer')], 1])
  })

  test('a repository that was renamed to a hidden name is neither warmed nor pinned', async () => {
    const request = { modules: [gitSource('red/net')], pin: 'red-renamed' }
    expect((await red.warm({ modules: request.modules })).succeeded).toBe(true)
    const redirect = `https://${HOST}/git/blue/net.git/info/refs?service=git-upload-pack`
    const renamed = origin.fault({ kind: 'git', repository: 'red/net' }, { redirect })
    // The first job finds the new name. The second one knows it, and asks the origin nothing.
    for (let job = 0; job < 2; job++) {
      const items = [{ reason: expect.stringContaining('not allowed for you') }]
      expect(await red.warm(request)).toMatchObject({ succeeded: false, cached: [], items })
      expect(renamed.hitCount).toBe(1)
    }
  })
})

describe('a job that outlives its configuration', () => {
  /** Starts a job that waits at a module until `proceed` is called. That module calls `source`. */
  async function startWaitingJob(name: string, source: string, first = `red/${name}/aws`, caller = red) {
    publishModuleFiles(origin, `red/${name}/aws`, '1.0.0', { 'main.tf': callOf(`${HOST}/${source}`) })
    const gate = Promise.withResolvers<void>()
    const fault = origin.fault({ module: `red/${name}/aws` }, { until: gate.promise })
    const body = { modules: [first], pin: `red-${name}`, wait: false }
    const { id } = (await caller.send('POST /warm', body)).json
    await origin.until(() => fault.hitCount > 0)
    return { id, proceed: gate.resolve }
  }

  async function restartWith(config: Record<string, unknown>, whileStopped: () => void): Promise<void> {
    await mirror.stop().finally(whileStopped)
    await prepareMirrorDirectory({ origin, directory: mirror.directory, config })
    hasReloaded = true
    await mirror.start()
  }

  test('after a restart, it keeps its owner and its policy', async () => {
    const { id, proceed } = await startWaitingJob('resumed', 'blue/net/aws')
    await restartWith(configWith(), proceed)
    expect(await red.awaitJob(id)).toMatchObject({ cached: [`${HOST}/red/resumed/aws 1.0.0`], succeeded: false })
    expect((await blue.send(`GET /jobs/${id}`)).status).toBe(404)
  })

  test('after a restart, it fails for an item that it had fetched, and that is banned now', async () => {
    publishModuleFiles(origin, 'red/first/aws', '1.0.0', { 'main.tf': callOf(`${HOST}/red/second/aws`) })
    const { id, proceed } = await startWaitingJob('second', 'red/net/aws', 'red/first/aws@1.0.0')
    await restartWith(configWith({ policy: { modules: { exclude: [`${HOST}/red/first/*`] } } }), proceed)
    const job = await red.awaitJob(id)
    expect(job).toMatchObject({
      succeeded: false,
      cached: [],
      items: expect.arrayContaining([expect.objectContaining({ code: 'ITEM_BANNED' })]),
    })
  })

  test('after a restart without its token and policy, it fails and pins nothing', async () => {
    const { id, proceed } = await startWaitingJob('orphan', 'blue/net/aws')
    await restartWith({ ...configWith(), policies: {}, admin: { token: getTestToken('main') } }, proceed)
    const reason = expect.stringContaining('red no longer has the role warm')
    expect(await operator.awaitJob(id)).toMatchObject({ state: 'failed', reason, cached: [] })
    expect((await operator.send('GET /pins/red-orphan')).status).toBe(404)
  })

  test.each([
    ['role', { role: 'read' }],
    ['policy', { role: 'warm', pins: ['red-*'] }],
    ['pin', { role: 'warm', pins: ['red'], policy: 'red' }],
  ])('after a reload that changes its %s, it fails and pins nothing', async (name, entry) => {
    const { id, proceed } = await startWaitingJob(name, 'red/net/aws')
    await reload({ tokens: { red: entry } }).finally(proceed)
    expect(await operator.awaitJob(id)).toMatchObject({ state: 'failed', reason: expect.stringContaining(name) })
    expect((await operator.send(`GET /pins/red-${name}`)).status).toBe(404)
  })

  test('after a restart, it still pins the set that its claim names', async () => {
    const settings = withProjects(['red-{project}'])
    await reload(settings)
    const { id, proceed } = await startWaitingJob('claimed', 'red/net/aws', undefined, asProject('claimed'))
    await restartWith(configWith(settings), proceed)
    expect(await asProject('claimed').awaitJob(id)).toMatchObject({ succeeded: true })
    expect((await operator.send('GET /pins/red-claimed')).status).toBe(200)
  })

  test('after a reload that names its set by another claim, it fails and pins nothing', async () => {
    await reload(withProjects(['red-{project}']))
    const { id, proceed } = await startWaitingJob('renamed', 'red/net/aws', undefined, asProject('renamed'))
    await reload(withProjects(['red-{project_id}'])).finally(proceed)
    const reason = expect.stringContaining('no longer has the pin set red-renamed')
    expect(await operator.awaitJob(id)).toMatchObject({ state: 'failed', reason })
    expect((await operator.send('GET /pins/red-renamed')).status).toBe(404)
  })

  test('after a reload, it obeys the new rules', async () => {
    const { id, proceed } = await startWaitingJob('reloaded', 'red/net/aws')
    await reload({ policy: { modules: { exclude: [`${HOST}/red/net/*`] } } }).finally(proceed)
    expect((await red.awaitJob(id)).cached).toEqual([`${HOST}/red/reloaded/aws 1.0.0`])
  })
})
