import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { WantedItem } from '../../../../src/admin-api/wanted.ts'
import { parseWarmList } from '../../../../src/terraform/protocol/warm-source.ts'
import { readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../../fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../../../fixtures/origin/sample-modules.ts'
import { SHARED_REGISTRY_HOST } from '../../access/two-teams.ts'
import { captureCommandOutput } from '../../in-house/in-house-fixture.ts'
import { signInToConsole } from '../../ui/console-client.ts'

const WIDGET = `${SHARED_REGISTRY_HOST}/acme/widget`
const POLICY = {
  providers: { exclude: [`${SHARED_REGISTRY_HOST}/acme/secret`] },
  versions: { [WIDGET]: '!= 1.1.0, < 3' },
  preReleases: false,
}
let origin: TestOrigin

beforeAll(async () => {
  origin = await startOrigin()
  const platforms = ['linux_amd64']
  for (const version of ['1.0.0', '1.1.0', '2.0.0-rc1'])
    await origin.publish({ provider: 'acme/widget', version, platforms })
  await origin.publish({ provider: 'acme/secret', version: '1.0.0', platforms })
})
afterAll(() => origin[Symbol.asyncDispose]())

function start(config: Record<string, unknown>) {
  return startMirror({ origin, config: { admin: { listen: { port: 0 } }, upstream: { retries: 0 }, ...config } })
}

function report(mirror: TestMirror, address: string, version: string, platform = 'linux_amd64') {
  return mirror.request(`/v1/client/explain/${address}?${new URLSearchParams({ version, platform })}`)
}

async function listWanted(mirror: TestMirror): Promise<WantedItem[]> {
  return JSON.parse((await requestAdmin(mirror, '/wanted')).text).items
}

async function listLines(mirror: TestMirror): Promise<string[]> {
  return (await listWanted(mirror)).map(({ line }) => line)
}

test('only the explanation of a ban has its subcode, also at a sidecar', async () => {
  await using parent = await start({ policy: POLICY })
  const caFile = join(parent.directory, 'own-ca.pem')
  await writeFile(caFile, parent.caPem)
  await using sidecar = await start({ parent: { url: parent.url, caFile }, origins: { [SHARED_REGISTRY_HOST]: {} } })
  for (const mirror of [parent, sidecar]) {
    const responses = await Promise.all(['1.1.0', '2.0.0-rc1', '1.2.0'].map((each) => report(mirror, WIDGET, each)))
    expect(responses.map((each) => each.json().subcode)).toEqual(['BANNED_BY_POLICY', undefined, undefined])
  }
})

test.each(['online', 'sealed'])(
  'in %s mode, explaining a hidden provider gives the same response as a nonexistent one',
  async (mode) => {
    await using mirror = await start({ mode, policy: POLICY })
    const respond = async (name: string) => {
      const { status, headers, body } = await report(mirror, `${SHARED_REGISTRY_HOST}/acme/${name}`, '1.0.0')
      const text = JSON.stringify([status, { ...headers, date: '' }, body.toString()])
      return text.replaceAll(name, 'NAME').replaceAll(String(headers['x-request-id']), 'ID')
    }
    expect(await respond('secret')).toBe(await respond('absent'))
    expect(await listLines(mirror)).toEqual([`${SHARED_REGISTRY_HOST}/acme/absent 1.0.0 linux_amd64`])
  },
)

test('a client explanation names the kind of policy rule without details, and queries no origin', async () => {
  const key = await createOriginSigningKey()
  await origin.publish({ provider: 'acme/signed', version: '1.0.0', key })
  await origin.publish({ provider: 'acme/signed', version: '2.0.0' })
  await using mirror = await start({
    policy: { ...POLICY, signers: { [`${SHARED_REGISTRY_HOST}/acme/signed`]: [key.keyId] } },
  })
  for (const name of ['widget', 'signed']) await mirror.index(`acme/${name}`)
  const before = origin.requests.length
  const messageOf = async (address: string, version: string) => (await report(mirror, address, version)).json().error
  expect(await messageOf(WIDGET, '2.0.0-rc1')).toContain('2.0.0-rc1 is a pre-release')
  expect(await messageOf(WIDGET, '>= 3')).toContain('widget >= 3.0.0 is banned')
  const ofSigner = await messageOf(`${SHARED_REGISTRY_HOST}/acme/signed`, '>= 2')
  expect(ofSigner).toContain('2.0.0 is not signed by a key that the policy of this mirror accepts')
  expect(ofSigner).not.toContain(key.keyId)
  expect((await report(mirror, WIDGET, '~> 1.0')).json()).toEqual({ version: '1.0.0' })
  expect(origin.requests.slice(before)).toEqual([])
  expect(await listLines(mirror)).toEqual([])
})

test('the wanted list has only versions that the policy allows, even after the policy changes', async () => {
  await using mirror = await start({ mode: 'sealed', policy: POLICY })
  for (const version of ['1.1.0', '>= 3', '2.0.0-rc1', '~> 1.0', '2.0.0', '> 2, < 1'])
    await report(mirror, WIDGET, version)
  await mirror.version('acme/widget', '1.1.0')
  const range = `${WIDGET} ~> 1.0, != 1.1.0, < 3.0.0 linux_amd64`
  expect(await listLines(mirror)).toEqual([`${WIDGET} 2.0.0 linux_amd64`, range])
  await mirror.reload({
    admin: { listen: { port: 0 } },
    upstream: { retries: 0 },
    mode: 'sealed',
    policy: { versions: { [WIDGET]: '< 2' } },
  })
  expect(await listLines(mirror)).toEqual([range])
})

test('the wanted list survives a restart, with the most specific request for each item', async () => {
  await using mirror = await start({ mode: 'sealed', programs: {} })
  for (const name of ['widget', 'gadget']) await mirror.index(`acme/${name}`)
  await mirror.version('acme/widget', '1.0.0')
  await mirror.archive('acme/widget', '1.0.0', 'darwin_arm64')
  await mirror.request(`/v1/modules/${SHARED_REGISTRY_HOST}/acme/net/aws/1.0.0/download`)
  await mirror.request('/releases/releases.hashicorp.com/terraform/1.9.0/terraform_1.9.0_linux_arm64.zip')
  await expect.poll(() => mirror.logText).toContain('linux_arm64')
  await mirror.restart()
  expect(parseWarmList((await listLines(mirror)).join('\n'), 'wanted')).toEqual({
    modules: [{ source: `${SHARED_REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' }],
    providers: [
      { source: `${SHARED_REGISTRY_HOST}/acme/gadget`, version: 'latest' },
      { source: WIDGET, version: '1.0.0', platforms: ['darwin_arm64'] },
      { source: 'terraform', version: '1.9.0', platforms: ['linux_arm64'] },
    ],
  })
})

test('client input cannot inject lines or arguments into the wanted list', async () => {
  await using mirror = await start({ mode: 'sealed', git: { [SHARED_REGISTRY_HOST]: { include: ['acme/*'] } } })
  const long = Array.from({ length: 60 }, (_, index) => `!= 1.0.${index}`).join()
  for (const text of ['\nmodule a/b/c', ' --force', ' # x', ' a/b', '\r', '\u2028', `,${long}`]) {
    await report(mirror, WIDGET + encodeURIComponent(text), '1.0.0')
    await report(mirror, WIDGET, `>= 1.0.0${text}`)
    await report(mirror, WIDGET, '>= 1.0.0', `linux_amd64${text}`)
    const query = new URLSearchParams({
      repository: `git::https://${SHARED_REGISTRY_HOST}/acme/net`,
      ref: `v1.0.0${text}`,
    })
    await mirror.request(`/v1/client/explain-ref?${query}`)
  }
  for (const ref of ['a/../v1.0.0', 'a//b', 'a..b', 'a.lock'])
    await mirror.request(
      `/v1/client/explain-ref?${new URLSearchParams({ repository: `git::https://${SHARED_REGISTRY_HOST}/acme/net`, ref })}`,
    )
  await report(mirror, `${SHARED_REGISTRY_HOST}/acme/gadget`, '> 3, < 2')
  // Terraform allows white space around a constraint.
  expect(await listLines(mirror)).toEqual([`${WIDGET} >= 1.0.0 linux_amd64`])
})

test('with history.callers off, the wanted list shows no callers and removes the stored ones', async () => {
  await using named = await start({ mode: 'sealed' })
  await named.index('acme/widget')
  expect(await listWanted(named)).toMatchObject([{ callers: ['127.0.0.1'] }])
  await named.stop()
  const config = { mode: 'sealed', admin: { listen: { port: 0 } }, history: { callers: false } }
  await using mirror = await startMirror({ origin, directory: named.directory, config })
  await expect
    .poll(() => readFile(join(mirror.dataDir, 'state/records/wanted.json'), 'utf8'))
    .not.toContain('127.0.0.1')
  await mirror.index('acme/gadget')
  expect(await listWanted(mirror)).toMatchObject([{ callers: [] }, { callers: [] }])
})

test('a mistyped address stays on the wanted list until wanted --clear', async () => {
  await using mirror = await start({ mode: 'sealed' })
  await mirror.index('acme/widgett')
  expect(await captureCommandOutput(mirror, 'wanted', '--clear')).toBe(`0 ${WIDGET}t latest\n`)
  expect(await listLines(mirror)).toEqual([])
})

test('the command and the console can dismiss single wanted list entries', async () => {
  await using mirror = await start({ mode: 'sealed' })
  for (const directory of ['a', 'b', 'c'])
    await mirror.request(`/v1/client/explain/${SHARED_REGISTRY_HOST}/acme/net/aws?version=>1&directory=${directory}`)
  const [a = '', b = '', c = ''] = await listLines(mirror)
  expect(await captureCommandOutput(mirror, 'wanted', '--dismiss', c, '--dismiss', 'net')).toMatch(
    /^1 .*"net" is not on the wanted list/,
  )
  expect(await captureCommandOutput(mirror, 'wanted', '--dismiss', a)).toBe(`0 ${a}\n`)
  const { open, post } = await signInToConsole(mirror, await readAdminToken(mirror))
  expect((await open('wanted')).html).toContain(`name="line" value="${b.replace('>', '&gt;')}"`)
  await post('dismiss', { line: b })
  expect(await listLines(mirror)).toEqual([c])
})

test('a wanted list line omits an unsafe directory, and supports a tag named latest', async () => {
  await using mirror = await start({ mode: 'sealed', git: { [SHARED_REGISTRY_HOST]: { include: ['acme/*'] } } })
  const repository = `git::https://${SHARED_REGISTRY_HOST}/acme/net`
  for (const directory of ['a b', 'a\n', '../a', '/a', 'a?ref=b', 'a#b', 'a@1', '*', 'a'.repeat(500)])
    await mirror.request(`/v1/client/explain-ref?${new URLSearchParams({ repository, ref: 'latest', directory })}`)
  expect(await listLines(mirror)).toEqual([`module ${repository} latest`])
})

test('clearing specific lines of the wanted list keeps entries that were added later', async () => {
  await using mirror = await start({ mode: 'sealed' })
  await mirror.index('acme/widget')
  await report(mirror, WIDGET, '1.0.0')
  const lines = await listLines(mirror)
  await report(mirror, WIDGET, '1.1.0')
  await requestAdmin(mirror, '/wanted', { method: 'DELETE', body: { lines } })
  expect(await listLines(mirror)).toEqual([`${WIDGET} 1.1.0 linux_amd64`])
  await requestAdmin(mirror, '/wanted', { method: 'DELETE' })
  expect(await listLines(mirror)).toEqual([])
})

test('a sealed mirror suggests a cached module that differs only in letter case', async () => {
  publishModuleFiles(origin, 'Acme/net/aws', '1.0.0', { 'main.tf': '# net' })
  await using online = await start({})
  await captureCommandOutput(online, 'warm', `${SHARED_REGISTRY_HOST}/Acme/net/aws`)
  await online.stop()
  await using mirror = await startMirror({ origin, directory: online.directory, config: { mode: 'sealed' } })
  const explain = async (version: string) =>
    (await report(mirror, `${SHARED_REGISTRY_HOST}/acme/net/aws`, version)).json().error
  expect(await explain('1.0.0')).toContain(
    `The mirror has ${SHARED_REGISTRY_HOST}/Acme/net/aws, which differs in letter case`,
  )
  expect(await explain('2.0.0')).not.toContain('Acme')
})

test('a download stays on the wanted list until its own build arrives, but any build satisfies a constraint', async () => {
  const module = `${SHARED_REGISTRY_HOST}/acme/builds/aws`
  publishModuleFiles(origin, 'acme/builds/aws', '1.0.0+a', { 'main.tf': '# a' })
  await using mirror = await start({ mode: 'sealed' })
  for (const version of ['1.0.0+a', '1.0.0+b', '1.0.0'])
    await mirror.request(`/v1/modules/${module}/${encodeURIComponent(version)}/download`)
  for (const version of ['1.0.0+b', '1.0.0+c']) await report(mirror, module, version)
  expect(await listLines(mirror)).toHaveLength(4)
  await mirror.stop()
  const config = { admin: { listen: { port: 0 } } }
  await using online = await startMirror({ origin, directory: mirror.directory, config })
  await captureCommandOutput(online, 'warm', module)
  expect(await listLines(online)).toEqual([`module ${module} 1.0.0`, `module ${module} 1.0.0+b`])
})

test('if all versions are too new, the explanation names the required version', async () => {
  await using mirror = await start({ policy: { minimumAge: '3d' } })
  expect((await report(mirror, WIDGET, '1.1.0')).json().error).toContain('widget 1.1.0 is too new')
})

test('explains that a pre-release must be required exactly, not by a range', async () => {
  await using mirror = await start({})
  expect((await report(mirror, WIDGET, '>= 2.0.0-rc1')).json().error).toContain('must be required exactly')
})

test('an invalid entry in the stored wanted list does not hide the other entries', async () => {
  await using mirror = await start({ mode: 'sealed' })
  for (const version of ['9.0.0', '8.0.0']) await report(mirror, WIDGET, version)
  await mirror.stop()
  const file = join(mirror.dataDir, 'state/records/wanted.json')
  await writeFile(file, (await readFile(file, 'utf8')).replace('9.0.0', '9.0.x'))
  await mirror.start()
  expect(await listLines(mirror)).toEqual([`${WIDGET} 8.0.0 linux_amd64`])
})

test('the wanted list omits repositories that the mirror or a policy does not allow', async () => {
  const policy = { git: { exclude: [`${SHARED_REGISTRY_HOST}/acme/denied`] } }
  await using mirror = await start({ mode: 'sealed', git: { [SHARED_REGISTRY_HOST]: { include: ['acme/*'] } }, policy })
  for (const path of ['acme/denied', 'other/net', 'acme/net'])
    await mirror.request(`/v1/client/explain-ref?repository=git::https://${SHARED_REGISTRY_HOST}/${path}&ref=v1.0.0`)
  expect(await listLines(mirror)).toEqual([`module git::https://${SHARED_REGISTRY_HOST}/acme/net v1.0.0`])
})
