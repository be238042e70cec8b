import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { jsonReply } from '../../fixtures/origin/reply.ts'
import { TestClock } from '../../fixtures/test-clock.ts'
import {
  runOperatorCommand,
  SHARED_REGISTRY_HOST,
  startTwoTeamsOrigin,
  twoTeamsConfig,
  withTestToken,
} from './two-teams.ts'

const DAY = 86_400_000
const opened = new AsyncDisposableStack()
const clock = new TestClock()
const publishedAt = Date.now() + 10 * DAY
let mirror: InProcessTestMirror

beforeAll(async () => {
  const origin = opened.use(await startTwoTeamsOrigin())
  origin.page(
    SHARED_REGISTRY_HOST,
    '/v1/providers/red/widget/1.1.0',
    jsonReply(200, { published_at: new Date(publishedAt) }),
  )
  const { auth, policies } = twoTeamsConfig()
  const policy = { enforce: false, versions: { '*/acme/*': '>= 1.1' } }
  const config = {
    auth,
    policy,
    policies: {
      ...policies,
      red: { ...policies.red, minimumAge: '3d' },
      strict: { providers: {}, versions: { '*/red/*': '> 9' } },
    },
    defaultOrigin: SHARED_REGISTRY_HOST,
  }
  mirror = opened.use(await startMirror({ origin, now: clock.now, config }))
  await mirror.archive('blue/widget', '1.0.0', 'linux_amd64', withTestToken('blue'))
  clock.advance(10 * DAY)
  for (const platform of ['linux_amd64', 'linux_arm64'])
    await mirror.archive('acme/widget', '1.0.0', platform, withTestToken('red'))
  await mirror.version('red/widget', '1.1.0', withTestToken('red'))
})
afterAll(() => opened.disposeAsync())

const run = (...args: string[]) => runOperatorCommand(mirror, ...args)

describe('terramirror explain --policy', () => {
  const day = new Date(publishedAt + 3 * DAY).toISOString()

  test('shows which versions a team sees, and when a too-new version becomes available', async () => {
    const list = await run('explain', 'red/widget', '--policy', 'red')
    expect(list).toContain('Callers with the policy red may see 1.0.0.')
    expect(list).toContain(`hidden: policies.red.minimumAge: it is too new until ${day} (1.1.0)`)
    expect(await run('explain', 'red/widget', '1.1.0', '--policy', 'red')).toMatch(
      new RegExp(`1.1.0 is hidden by .*${day}`),
    )
  })

  test('names the policy rule that hides a provider', async () => {
    expect(await run('explain', 'red/widget', '--policy', 'blue')).toContain(
      `is hidden by policies.blue.providers: no pattern includes it (${SHARED_REGISTRY_HOST}/acme/*, ${SHARED_REGISTRY_HOST}/blue/*)`,
    )
  })

  test('reports when a policy hides every version', async () => {
    const { summary, findings } = (await requestAdmin(mirror, '/explain?address=red/widget&policy=strict')).json
    expect([summary, findings[0].verdict]).toEqual([expect.stringMatching(/^Every version .* is hidden/), 'hidden'])
  })

  test('lists the versions that pass minimumAge only because their date is unknown', async () => {
    await mirror.request(`/v1/modules/${SHARED_REGISTRY_HOST}/red/net/aws/versions`, withTestToken('red'))
    const explain = async (query: string) => (await requestAdmin(mirror, `/explain?address=${query}`)).text
    expect(await explain('red/net/aws&policy=red')).toContain('No date is known for 1.0.0, 1.1.0.')
    expect(await explain('red/net/aws&policy=red&version=1.1.0')).toContain('No date is known for 1.1.0.')
    expect(await explain('red/net/aws')).not.toContain('No date')
    expect(await explain('acme/widget&policy=red&version=1.0.0')).not.toContain('No date')
  })

  test('lists the existing policies if the named policy is unknown', async () => {
    await expect(run('explain', 'red/widget', '--policy', 'green')).rejects.toThrow(
      /no policy green.*red, blue, public/,
    )
  })
})

describe('terramirror policy', () => {
  test('shows what an unenforced global policy would hide, in one row for all platforms', async () => {
    const [, ...rows] = (await run('policy')).trim().split('\n')
    expect(rows).toEqual([expect.stringMatching(/acme\/widget 1.0.0 .* would be hidden .*">= 1.1.0"/)])
  })

  test('covers both served and denied items within --days', async () => {
    const names = async (days: string) => (await run('policy', 'red', '--days', days)).match(/\w+\/widget \S+/g)
    expect(await names('7')).toEqual(['acme/widget 1.0.0', 'red/widget 1.1.0'])
    expect(await names('30')).toEqual(['acme/widget 1.0.0', 'blue/widget 1.0.0', 'red/widget 1.1.0'])
  })

  test('still lists what clients fetched after it is purged', async () => {
    await using origin = await startTwoTeamsOrigin()
    await using own = await startMirror({ origin })
    await own.archive('acme/widget', '1.1.0', 'linux_amd64')
    await fetchModuleFiles(own, 'acme/net/aws', '1.1.0')
    const items = ['acme/net/aws', 'acme/widget'].map((name) => `${SHARED_REGISTRY_HOST}/${name}`)
    for (const item of items) await runOperatorCommand(own, 'purge', item, '1.1.0', '--yes')
    await own.reload({ policy: { versions: Object.fromEntries(items.map((item) => [item, '!= 1.1.0'])) } })
    expect((await requestAdmin(own, '/policy')).json.items).toMatchObject(
      items.map((item) => ({ item: `${item} 1.1.0` })),
    )
  })

  test('paginates the policy report', async () => {
    const { next } = (await requestAdmin(mirror, '/policy?policy=red&limit=1')).json
    const second = (await requestAdmin(mirror, `/policy?policy=red&limit=1&cursor=${next}`)).json
    expect(second).toMatchObject({
      items: [{ item: `${SHARED_REGISTRY_HOST}/red/widget 1.1.0`, enforced: true }],
      next: null,
    })
  })
})

test('warm fetches a provider that the global policy hides, and reports that it is hidden', async () => {
  await mirror.reload({ policy: { providers: { exclude: ['*/blue/*'] } }, defaultOrigin: SHARED_REGISTRY_HOST })
  expect(await run('warm', 'blue/widget', '--dry-run')).toMatch(
    /^fetch \(hidden\) .* it is hidden by policy.providers/m,
  )
  expect(await run('warm', 'blue/widget')).toMatch(/1.1.0 linux_amd64: fetched: it is hidden by policy.providers/)
})

test('a dry run labels an item as hidden only if the policy is enforced', async () => {
  const plan = async (enforce: boolean) => {
    await mirror.reload({
      policy: { enforce, versions: { '*/blue/*': '!= 1.1.0' } },
      defaultOrigin: SHARED_REGISTRY_HOST,
    })
    return await run('warm', 'blue/widget@1.1.0', '--dry-run')
  }
  expect(await plan(true)).toMatch(/^\w+ \(hidden\) .* it is hidden by policy.versions/m)
  expect(await plan(false)).toMatch(/^\w+ +[\d?].* it would be hidden by policy.versions/m)
})

test.each([
  ['minimumAge', { minimumAge: '3d' }],
  ['versions', { versions: { '*/red/*': '< 1.1' } }],
])('warm chooses the version that clients get under policy.%s, unless only a hidden one matches', async (_, policy) => {
  await mirror.reload({ policy, defaultOrigin: SHARED_REGISTRY_HOST })
  const output = await run('warm', 'red/widget@~> 1.0')
  expect(output).toContain('red/widget 1.0.0 linux_amd64')
  expect(output).not.toContain('1.1.0')
  expect(await run('warm', 'red/widget@>= 1.1', '--dry-run')).toMatch(/1.1.0 linux_amd64.* it is hidden by policy/)
})

test('warm chooses the newest module version that the policy allows', async () => {
  await mirror.reload({ policy: { versions: { '*/red/net/aws': '< 1.1' } }, defaultOrigin: SHARED_REGISTRY_HOST })
  expect(await run('warm', '--module', 'red/net/aws', '--dry-run')).toContain('red/net/aws 1.0.0')
})
