import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName, moveReleaseTag, runAdminCommand } from '../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { startSidecarOf } from '../../fixtures/sidecar.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { postConsoleForm, signInToConsole } from './console-client.ts'
import { extractMainText } from './visit.ts'

const LINUX = 'linux_amd64'
const WIDGET = `${REGISTRY_HOST}/acme/widget`
const opened = new AsyncDisposableStack()
let testbed: GitTestbed
let mirror: InProcessTestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

const signIn = async (at: TestMirror) => signInToConsole(at, await readAdminToken(at))
const open = (page: string, q: string, as = operator) => as.open(`${page}?${new URLSearchParams({ q })}`)
const send = async (page: string, fields: Record<string, string>, as = operator) =>
  extractMainText((await as.post(page, fields)).text)
const readAudit = async () => (await requestAdmin(mirror, '/audit?limit=100')).json.items
const pin = (name: string, ...items: string[]) =>
  requestAdmin(mirror, `/pins/${name}`, { method: 'PUT', body: { items } })
const listPins = async () =>
  (await requestAdmin(mirror, '/pins')).json.items.map(({ name, items }: { name: string; items: string[] }) =>
    [name, ...items].join(' ').replaceAll(`${REGISTRY_HOST}/`, ''),
  )

beforeAll(async () => {
  testbed = opened.use(await GitTestbed.open())
  await testbed.origin.publish({ provider: WIDGET, version: '1.0.1', platforms: [LINUX] })
  mirror = opened.use(await startMirror(testbed.options()))
  await mirror.archive(WIDGET, '1.0.1', LINUX)
  operator = await signIn(mirror)
}, 120_000)
afterAll(() => opened.disposeAsync())

describe.runIf(hasPrograms('git'))('refreshing a repository', () => {
  test('shows both commits of a moved tag, and audits an acceptance only for the tag that it moves', async () => {
    const [q, repository] = [getGitItemName('net'), await testbed.publish('net')]
    const first = repository.git('rev-parse', 'HEAD').trim()
    await testbed.clone(mirror, 'net')
    const second = await moveReleaseTag(repository)
    const move = new RegExp(`moved the release tag v1.0.0 to ${second} ?\\. Clients still get ${first}`)

    const whole = await send('refresh', { q, accept: 'on' })
    expect(whole).toMatch(move)
    expect(whole).toMatch(new RegExp(`main moved from ${first} to ${second}`))
    await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: q, accept: true } })
    for (const { options } of await readAudit()) expect(options?.accept).not.toBe(true)

    expect(await send('refresh', { q: `${q} v1.0.0` })).toMatch(move)
    expect((await readAudit())[0]).toMatchObject({ result: 'refused', code: 'ACCEPT_REQUIRED' })
    const { json } = await requestAdmin(mirror, '/refresh', { method: 'POST', body: { address: q, version: 'v1.0.0' } })
    expect(json.frozenTags).toEqual([{ ref: 'v1.0.0', from: first, to: second, offer: expect.any(String) }])

    expect(await send('refresh', { q: `${q} v1.0.0`, accept: 'on' })).toContain(`Clients now get commit ${second}`)
    const options = { accepted: [`v1.0.0 from ${first} to ${second}`] }
    expect((await readAudit())[0]).toMatchObject({ target: `${q} v1.0.0`, effect: 'replaced', options })
    expect((await readAudit()).filter(({ effect }: { effect?: string }) => effect === 'replaced')).toHaveLength(1)
  })

  test('never advises accepting a lost tag, which only a purge can forget', async () => {
    const q = getGitItemName('dns')
    await testbed.publish('dns')
    await testbed.clone(mirror, 'dns')
    await send('purge', { q })
    const recreated = await testbed.publish('dns', { 'main.tf': '# recreated' })
    recreated.git('tag', '--delete', 'v1.0.0')
    const outputs = [await send('refresh', { q })]
    for (const args of [[], ['v1.0.0', '--accept']]) {
      const { stdout, stderr } = await runAdminCommand(mirror, 'refresh', q, ...args)
      outputs.push(stdout + stderr)
    }
    for (const output of outputs) {
      expect(output).toMatch(/deleted.*purge.*forget/s)
      expect(output).not.toMatch(/[Aa]ccept/)
    }
    await send('purge', { q, forget: 'on' })
    await testbed.clone(mirror, 'dns')
    expect(await send('refresh', { q })).toContain('Nothing has changed')
  })
})

describe('refreshing a version', () => {
  test('says that a module that was never cached needs no refresh', async () => {
    publishModuleFiles(testbed.origin, 'acme/new/aws', '1.0.0', { 'main.tf': '' })
    expect(await send('refresh', { q: `${REGISTRY_HOST}/acme/new/aws 1.0.0` })).toContain('when a client requests it')
  })

  test('a change that only a refresh has found names its source, and counts as no rejected request', async () => {
    const q = `${REGISTRY_HOST}/acme/source/aws 1.0.0`
    publishModuleFiles(testbed.origin, 'acme/source/aws', '1.0.0', { 'main.tf': '# one' })
    await fetchModuleFiles(mirror, 'acme/source/aws', '1.0.0')
    publishModuleFiles(testbed.origin, 'acme/source/aws', '1.0.0', { 'main.tf': '# two' })
    expect(await send('refresh', { q })).toMatch(/it came from \w{64} ?, and its origin now offers \w{64}/)
    expect((await open('item', q)).text).toMatch(/Rejected requests.* noticed by the mirror /)
  })

  test('names the parent, and not the publisher, for a replacement that the parent made', async () => {
    await using sidecar = await startSidecarOf(mirror, REGISTRY_HOST)
    const item = [`${REGISTRY_HOST}/acme/vpc/aws`, '1.0.0']
    publishModuleFiles(testbed.origin, 'acme/vpc/aws', '1.0.0', { 'main.tf': '# one' })
    await fetchModuleFiles(sidecar, 'acme/vpc/aws', '1.0.0')
    publishModuleFiles(testbed.origin, 'acme/vpc/aws', '1.0.0', { 'main.tf': '# two' })
    await runAdminCommand(mirror, 'refresh', ...item, '--accept')
    const { stdout } = await runAdminCommand(sidecar, 'refresh', ...item)
    for (const output of [stdout, await send('refresh', { q: item.join(' ') }, await signIn(sidecar))]) {
      expect(output).toMatch(/The parent \S+ now serves other files/)
      expect(output).not.toContain('publisher')
    }
  })

  test('is not offered at a sealed mirror', async () => {
    await using sealed = await testbed.start({ mode: 'sealed' })
    const there = await signIn(sealed)
    for (const q of [WIDGET, `${WIDGET} 1.0.1`, getGitItemName('net')]) {
      expect((await open('item', q, there)).html).not.toContain('href="refresh')
      expect((await open('refresh', q, there)).text).toMatch(/sealed.* import a newer export\. Cancel/)
    }
  })
})

describe.runIf(hasPrograms('git'))('an item that changes twice at its origin', () => {
  const kinds = {
    async provider() {
      const publish = () =>
        testbed.origin.publish({ provider: `${REGISTRY_HOST}/acme/twice`, version: '1.0.0', platforms: [LINUX] })
      await publish()
      await mirror.archive(`${REGISTRY_HOST}/acme/twice`, '1.0.0', LINUX)
      return { q: `${REGISTRY_HOST}/acme/twice 1.0.0`, change: publish }
    },
    async module() {
      const publish = (n: number) => publishModuleFiles(testbed.origin, 'acme/twice/aws', '1.0.0', { 'a.tf': `# ${n}` })
      publish(100)
      await fetchModuleFiles(mirror, 'acme/twice/aws', '1.0.0')
      return { q: `${REGISTRY_HOST}/acme/twice/aws 1.0.0`, change: publish }
    },
    async repository() {
      const repository = await testbed.publish('twice')
      await testbed.clone(mirror, 'twice')
      const change = async (n: number) => {
        await repository.commit({ 'a.tf': `# ${n}` })
        repository.git('tag', '--force', 'v1.0.0')
      }
      return { q: getGitItemName('twice'), change }
    },
  }
  /** Sends the form of the button that accepts a change. */
  async function accept(page: string): Promise<string> {
    const inputs = page.matchAll(/type="hidden" name="(\w+)" value="([^"]*)"/g)
    const fields = Object.fromEntries(Array.from(inputs, ([, name, value]) => [name, value]))
    return (await operator.post('refresh', fields)).text
  }

  test.each(Object.entries(kinds))('a %s is an only copy, and is replaced only by what was shown', async (_, start) => {
    const { q, change } = await start()
    expect((await open('purge', q)).text).toContain('if the origin still has them')
    await change(200)
    const { text: shown } = await operator.post('refresh', { q })
    expect((await open('purge', q)).text).toContain('This deletes an only copy')
    await change(300)
    const shownAgain = await accept(shown)
    expect(extractMainText(shownAgain)).toMatch(/was not replaced .*changed again/)
    expect(extractMainText(await accept(shownAgain))).toMatch(/were replaced|Accepted the move/)
    expect((await operator.open('audit?target=twice')).text).toMatch(/accepted .* from \w{40,} to \w{40,}/)
  })
})

describe('unpinning', () => {
  const q = `${WIDGET} 1.0.1`

  test('removes the platforms that a warm pinned, from one set or from all, and keeps other versions', async () => {
    await pin('nightly', `${q} ${LINUX}`, `${q} darwin_arm64`, `${WIDGET} 1.0.10`)
    await pin('release', q)
    const { html, text } = await open('unpin', q)
    expect(text).toMatch(/Removes 2 entries from the set nightly.* 1 entry from the set release.* it is deleted/)
    expect(html).toContain('href="pin-set?name=nightly"')
    expect(await send('unpin', { q, set: 'release' })).toMatch(/^ \S+ 1\.0\.1 is still pinned .* in the set nightly/)
    expect(await send('unpin', { q })).toMatch(/^ Unpinned/)
    expect(await listPins()).toEqual(['nightly acme/widget 1.0.10'])
  })

  test('never says "Unpinned" of a version whose address is pinned, and leads to the address', async () => {
    await pin('nightly', WIDGET, q)
    const advice = /It stays pinned, because all versions are pinned by the set nightly ?\. Unpin all versions/
    expect((await open('unpin', q)).text).toMatch(advice)
    expect(await send('unpin', { q })).toMatch(/^ \S+ 1\.0\.1 is still pinned/)
    expect((await open('unpin', q)).text).toMatch(/you still need\. Cancel/)
    expect(await send('unpin', { q })).toContain('nothing was done')
    expect((await readAudit())[0]).toMatchObject({ action: 'unpin', result: 'refused' })
    expect(await send('unpin', { q: WIDGET })).toMatch(/^ Unpinned/)
    expect(await listPins()).toEqual([])
  })

  test("is offered for each entry on a set's page", async () => {
    await pin('gone', `${WIDGET} 8.0.0 ${LINUX}`)
    const [, link = ''] = /href="(unpin\?[^"]*)"/.exec((await operator.open('pin-set?name=gone')).html) ?? []
    expect((await operator.open(link)).text).toContain('Removes 1 entry from the set gone')
    await send('unpin', { q: `${WIDGET} 8.0.0` })
  })

  test('is offered for a pinned version that is not cached, and a second pin is audited as no change', async () => {
    const q = `${WIDGET} 9.0.0`
    await send('pin', { q, set: 'later' })
    expect(await send('pin', { q, set: 'later' })).toContain('was already in the set')
    expect((await readAudit()).slice(0, 2).map(({ unchanged }: { unchanged?: true }) => unchanged)).toEqual([
      true,
      undefined,
    ])
    expect((await open('item', q)).html).toContain('href="unpin')
  })
})

describe('forms', () => {
  test.each(['pin', 'unpin', 'refresh', 'purge'])('reloading the result of %s repeats nothing', async (action) => {
    const q = `${WIDGET} 1.0.1`
    const [, form = ''] = /name="form" value="(\w+)"/.exec((await open(action, q)).html) ?? []
    const fields = { q, form, set: 'console' }
    const { status, headers, text } = await operator.post(action, fields)
    expect(status, extractMainText(text)).toBe(200)
    const cookie = `${operator.cookie}; ${headers['set-cookie']?.[0]?.split(';')[0]}`
    const before = await readAudit()
    expect((await operator.post(action, fields, { cookie })).text).toContain('Nothing was done again')
    expect(await readAudit()).toEqual(before)
  })

  test('a double click runs an action once, and each response shows its result', async () => {
    await mirror.archive(WIDGET, '1.0.1', LINUX)
    const fields = { q: `${WIDGET} 1.0.1`, form: 'd0d0d0d0d0d0' }
    const before = await readAudit()
    const overlapping = await Promise.all([operator.post('purge', fields), operator.post('purge', fields)])
    const cookie = `${operator.cookie}; ${overlapping[1].headers['set-cookie']?.[0]?.split(';')[0]}`
    for (const { text } of [...overlapping, await operator.post('purge', fields, { cookie })])
      expect(extractMainText(text)).toMatch(/Purged .* Deleted 1 archive/)
    expect(await readAudit()).toHaveLength(before.length + 1)
    const changed = await operator.post('purge', { ...fields, forget: 'on' }, { cookie })
    expect(extractMainText(changed.text)).toMatch(/^ This form was already sent/)
  })

  test('a double click starts one job, and leads to it', async () => {
    await mirror.archive(WIDGET, '1.0.1', LINUX)
    const click = async () => (await operator.post('verify', { q: WIDGET, form: 'd1d1d1d1d1d1' })).headers.location
    const [first, second] = await Promise.all([click(), click()])
    expect([first, second]).toEqual([expect.stringMatching(/^job\?id=/), first])
  })

  test('a form that starts a job counts as sent, but one that failed does not', async () => {
    const form = '0123456789ab'
    await mirror.archive(WIDGET, '1.0.1', LINUX)
    const started = await operator.post('verify', { q: `${WIDGET} 1.0.1`, form })
    const failed = await operator.post('refresh', { q: `${REGISTRY_HOST}/acme/never/aws 1.0.0`, form })
    expect([started.status, started.headers['set-cookie']?.[0]]).toEqual([303, expect.stringContaining(form)])
    expect(failed.headers['set-cookie']).toBeUndefined()
  })

  test.each([
    ['http://console.example/console/purge?q=a%2Fb', 'purge?q=a%2Fb'],
    ['http://console.example/console/proxy/console/job?id=1', 'job?id=1'],
    ['http://console.example/console/warm-preview', 'jobs'],
    ['http://console.example/console///elsewhere.example', ''],
    ['http://elsewhere.example/page', ''],
  ])('a form from %s without a session says that nothing was done, and leads back to "%s"', async (referer, next) => {
    const { text } = await postConsoleForm(mirror, 'purge', { q: WIDGET }, { referer })
    expect(text).toContain('Nothing was done')
    expect(text).toContain(`name="next" value="${next}"`)
  })

  test('the form of Pin states the rule for names', async () => {
    expect((await open('pin', WIDGET)).text).toContain('Use lowercase letters')
  })
})

test('two mirrors on one host keep their sessions apart, and signing out of one leaves the other', async () => {
  await using other = await testbed.start()
  const cookies = []
  for (const at of [mirror, other]) {
    const { host, origin } = new URL(at.adminUrl)
    const { headers } = await postConsoleForm(at, 'sign-in', { token: await readAdminToken(at) }, { host, origin })
    cookies.push(headers['set-cookie']?.[0]?.split(';')[0] ?? '')
  }
  const jar = new Map(cookies.map((cookie) => [cookie.split('=')[0], cookie]))
  const cookie = [...jar.values()].join('; ')
  const visit = (at: TestMirror) => requestAdmin(at, '//console/pins', { token: null, headers: { cookie } })
  const [, csrf = ''] = /name="csrf" value="([^"]+)"/.exec((await visit(mirror)).text) ?? []
  const { headers } = await postConsoleForm(mirror, 'sign-out', { csrf }, { cookie })
  expect(headers['set-cookie']).toEqual([expect.stringContaining(`${[...jar.keys()][0]}=;`)])
  expect([(await visit(mirror)).status, (await visit(other)).status]).toEqual([401, 200])
})

test.each([
  [{ versions: { [WIDGET]: '!= 1.0.1' } }, true],
  [{ versions: { '*/acme/*': '>= 2.0.0' } }, true],
  [{ providers: { exclude: ['*/acme/widget'] } }, true],
  [{ versions: { '*/acme/*': '!= 1.0.2' } }, false],
])('a ban is offered only if the policy %j has none', async (policy, isBanned) => {
  await mirror.reload({ ...testbed.options({ policy }).config })
  expect((await open('item', `${WIDGET} 1.0.1`)).text.includes('To ban this version')).toBe(!isBanned)
})
