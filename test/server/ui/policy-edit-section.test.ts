import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { parse } from 'yaml'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { RELEASE_SITE_PATHS, startReleaseSite, type TestReleaseSite } from '../../fixtures/release-site.ts'
import { createTokenConfig, getTestToken, withTestToken } from '../access/two-teams.ts'
import { signInToConsole } from './console-client.ts'
import { extractCodeBlocks } from './page-text.ts'

const [TERRAFORM, OPENTOFU, PRIVATE] = ['registry.terraform.io', 'registry.opentofu.org', 'tf.vendor.example']
const HOSTS = [TERRAFORM, OPENTOFU, PRIVATE]
const WIDGET = `${TERRAFORM}/acme/widget`
const opened = new AsyncDisposableStack()
let mirror: InProcessTestMirror
let site: TestReleaseSite
let reader: Awaited<ReturnType<typeof signInToConsole>>

const configWith = (more: object = {}) => ({
  programs: site.programs,
  auth: { tokens: { team: createTokenConfig('team', { policy: 'team' }) } },
  policies: { team: { providers: {}, modules: {}, programs: {} } },
  admin: { tokens: { auditor: createTokenConfig('auditor', { role: 'read' }) } },
  ...more,
})

beforeAll(async () => {
  const origin = opened.use(await startOrigin({ hosts: HOSTS }))
  site = opened.use(await startReleaseSite())
  for (const [version, days] of Object.entries({ '1.0.0': 30, '1.1.0': 30, '2.0.0': 1 })) {
    const signedAt = new Date(Date.now() - days * 86_400_000)
    await site.publish('terraform', version, { signedAt })
    for (const host of HOSTS) {
      await origin.publish({ provider: `${host}/acme/widget`, version, signedAt, platforms: ['linux_amd64'] })
      publishModuleFiles(origin, `${host}/Acme/Net/aws`, version, { 'main.tf': '# net' })
    }
  }
  mirror = opened.use(await startMirror({ origin, config: configWith() }))
  reader = await signInToConsole(mirror, getTestToken('auditor'))
}, 120_000)
afterAll(() => opened.disposeAsync())

/** The versions in a list that a client gets. */
async function listed(path: string): Promise<string> {
  const versions = (await mirror.request(path, withTestToken('team'))).body.toString().match(/\b\d\.\d\.0\b/g)
  return [...new Set(versions)].sort().join(' ')
}
const widgets = () => Promise.all(HOSTS.map((host) => listed(`/providers/${host}/acme/widget/index.json`)))
const open = (q: string) => reader.open(`item?${new URLSearchParams({ q })}`)

/** Pastes each block with this purpose into the text of the configuration, where its caption says, and reloads. */
async function applySuggestedEdits(q: string, purpose: string): Promise<void> {
  let lines = (await readFile(join(mirror.directory, 'config.yaml'), 'utf8')).split('\n')
  const blocks = extractCodeBlocks((await open(q)).html).filter(({ caption }) => caption.includes(purpose))
  expect(blocks).not.toEqual([])
  for (const { caption, code } of blocks) {
    const keys = [...code.matchAll(/"(.*?)":/g)].map(([, key]) => key)
    if (caption.includes('replace')) lines = lines.filter((line) => !keys.includes(/^ {4}"?(.*?)"?:/.exec(line)?.[1]))
    const path = /under (\S+)/.exec(caption)?.[1]?.split('.') ?? []
    const at = path.reduce((from, key, depth) => lines.indexOf(`${'  '.repeat(depth)}${key}:`, from) + 1, 0)
    lines.splice(at, 0, code)
  }
  await mirror.reload(parse(lines.join('\n')))
  const { reload, accessWarnings } = (await requestAdmin(mirror, '/stats')).json
  expect([reload.error, accessWarnings]).toEqual([null, undefined])
}

test.each([
  [WIDGET, undefined],
  [`${OPENTOFU}/acme/widget`, { preReleases: false }],
  [WIDGET, { versions: { '*/acme/other': '> 1.0' } }],
])('the suggested ban of %s works at both public registries, with the policy %j', async (address, policy) => {
  await mirror.reload(configWith({ policy }))
  await applySuggestedEdits(`${address} 1.1.0`, 'ban')
  expect((await widgets()).slice(0, 2)).toEqual(['1.0.0 2.0.0', '1.0.0 2.0.0'])
  expect((await open(`${address} 1.1.0`)).text).toMatch(/What to do .* change “policy.versions”(?!.*Edit the conf)/)
})

test('the suggested ban of a second version keeps the first ban', async () => {
  await mirror.reload(configWith())
  for (const version of ['1.1.0', '2.0.0']) await applySuggestedEdits(`${WIDGET} ${version}`, 'ban')
  expect((await widgets()).slice(0, 2)).toEqual(['1.0.0', '1.0.0'])
})

test('a ban at a private registry leaves the public ones alone', async () => {
  await mirror.reload(configWith())
  await applySuggestedEdits(`${PRIVATE}/acme/widget 1.1.0`, 'ban')
  expect(await widgets()).toEqual(['1.0.0 1.1.0 2.0.0', '1.0.0 1.1.0 2.0.0', '1.0.0 2.0.0'])
})

test.each([
  [`${TERRAFORM}/Acme/Net/aws`, `/v1/modules/${OPENTOFU}/Acme/Net/aws/versions`],
  ['releases.hashicorp.com/hashicorp/terraform', RELEASE_SITE_PATHS.terraform],
])('the suggested bans also work for versions of %s', async (address, path) => {
  await mirror.reload(configWith())
  for (const version of ['1.1.0', '2.0.0']) await applySuggestedEdits(`${address} ${version}`, 'ban')
  expect(await listed(path)).toBe('1.0.0')
})

test.each([
  { policy: { minimumAge: '3d' } },
  { policy: { minimumAgeFor: { '*/acme/widget 2.0.0': '9d', [`${WIDGET} 2.0.0`]: '7d' } } },
  { policy: { minimumAge: '2d' }, policies: { team: { providers: {}, minimumAge: '7d' } } },
])('the suggested minimumAge exception works only at the two public registries, with %j', async (config) => {
  await mirror.reload(configWith(config))
  expect(await widgets()).toEqual(['1.0.0 1.1.0', '1.0.0 1.1.0', '1.0.0 1.1.0'])
  await applySuggestedEdits(`${WIDGET} 2.0.0`, 'early')
  expect(await widgets()).toEqual(['1.0.0 1.1.0 2.0.0', '1.0.0 1.1.0 2.0.0', '1.0.0 1.1.0'])
  expect((await open(`${WIDGET} 2.0.0`)).text).not.toContain('early')
})

test('the item page suggests no policy edit that cannot work, and lists the side effects of a ban', async () => {
  await mirror.reload(configWith({ policy: { enforce: false, minimumAge: '3d' } }))
  for (const q of [WIDGET, 'unserved.example/acme/widget 1.0.0', `${TERRAFORM}/acme/net/aws 1.2.3.4`])
    expect(extractCodeBlocks((await open(q)).html), q).toEqual([])
  const { text } = await open(`${WIDGET} 2.0.0`)
  expect(text).toMatch(/hides all pre-releases.* no effect while .* enforce: false/)
  expect(text).not.toContain('early')
})
