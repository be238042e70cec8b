import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { EXPLAIN_MISSING_VERSION_PATH } from '../../../../src/terraform/protocol/missing-version.ts'
import { loadConfigText } from '../../../deploy/kubernetes.ts'
import { readAdminToken } from '../../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import { type InProcessTestMirror, startMirror, type TestMirror } from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { findGitHttpBackend } from '../../../fixtures/origin/git-host.ts'
import { startSidecarOf } from '../../../fixtures/sidecar.ts'
import { runOperatorCommand as run } from '../../access/two-teams.ts'
import { signInToConsole } from '../../ui/console-client.ts'

const WIDGET = `${REGISTRY_HOST}/acme/widget`
const REPOSITORY = `${REGISTRY_HOST}/git/acme/dns`
const REFS = `/git/${REPOSITORY}.git/info/refs?service=git-upload-pack`
const DOWNLOAD = `/v1/providers/${WIDGET}/1.1.0/download/linux/amd64`
const VERSIONS = ['1.0.0', '1.1.0', '1.2.0', '2.0.0-rc.1']
const REASON = 'Löscht <b>data</b>'
const ESCAPED = 'Löscht &lt;b&gt;data&lt;/b&gt;'
const NOTICE = `is banned by the policy of this mirror: ${REASON}`
const banning = (reason?: string) => ({
  versions: { [WIDGET]: { constraint: '!= 1.1.0', reason } },
  git: { exclude: [{ pattern: REPOSITORY, reason }] },
})
const EXCLUDING = { providers: { exclude: [{ pattern: '*/acme/*', reason: REASON }] } }

let testbed: GitTestbed
let online: InProcessTestMirror
let unbanned: string

const start = (config?: Record<string, unknown>) =>
  startMirror({ ...testbed.options(config), directory: testbed.newPath() })
const configure = (config: Record<string, unknown>) => online.reload(testbed.options(config).config ?? {})
const list = async (mirror: TestMirror, address = WIDGET) =>
  (await mirror.request(`/v1/providers/${address}/versions`)).json()
const explain = async (mirror: TestMirror, version: string) =>
  (await mirror.request(`/${EXPLAIN_MISSING_VERSION_PATH}${WIDGET}?${new URLSearchParams({ version })}`)).json().error
const browse = async (path: string) => (await online.request(`/browse/${path}`)).body.toString()

async function openConsole(mirror: TestMirror, path: string): Promise<string> {
  const session = await signInToConsole(mirror, await readAdminToken(mirror))
  return (await session.open(path)).html
}

async function exportUnder(policy: object): Promise<string> {
  const file = testbed.newPath()
  await configure({ policy })
  await run(online, 'export', file)
  return file
}

describe.runIf(findGitHttpBackend())('the reason of a ban', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    online = await start()
    for (const version of VERSIONS) await testbed.origin.publish({ provider: 'acme/widget', version })
    await testbed.publish('dns')
    await testbed.clone(online, 'dns')
    await run(online, 'warm', `${WIDGET}@1.0.0`, `${WIDGET}@1.1.0`)
    unbanned = await exportUnder({})
  })
  afterAll(async () => {
    await online[Symbol.asyncDispose]()
    await testbed[Symbol.asyncDispose]()
  })

  test('reaches warnings, exec, git, the catalog and explain', async () => {
    await configure({ policy: banning(REASON) })
    expect((await list(online)).warnings).toEqual([`${WIDGET} 1.1.0 ${NOTICE}`])
    expect(await explain(online, '1.1.0')).toContain(`${WIDGET} 1.1.0 ${NOTICE}. The mirror offers 1.0.0 and 1.2.0.`)
    expect(await explain(online, '2.0.0-rc.1')).not.toContain(REASON)
    expect((await online.archive('acme/widget', '1.1.0', 'linux_amd64')).json().error).toContain(NOTICE)
    await expect(testbed.clone(online, 'dns')).rejects.toThrow(`${REPOSITORY} ${NOTICE}`)
    expect(await browse(`providers/${WIDGET}`)).toContain(ESCAPED)
    expect(await browse(`repositories/${REPOSITORY}`)).toContain(ESCAPED)
    expect(await openConsole(online, `item?${new URLSearchParams({ q: `${WIDGET} 1.1.0` })}`)).not.toContain(REASON)
    expect((await runAdminCommand(online, 'explain', WIDGET, '1.1.0')).stdout).toContain('<b>data</b>')
  })

  test('takes one line of warning, and only if it hides a version that nothing else hides', async () => {
    const rules = [
      '>= 1.1',
      { constraint: '!= 1.0.0', reason: 'Hidden anyway' },
      { constraint: '!= 9.0.0', reason: 'Not listed' },
      { constraint: '!= 1.1.0', reason: REASON },
    ]
    await configure({ policy: { versions: { [WIDGET]: rules } } })
    expect((await list(online)).warnings).toEqual([`${WIDGET} 1.1.0 ${NOTICE}`])
    await configure({ policy: { ...banning(REASON), enforce: false } })
    expect((await list(online)).warnings).toBeUndefined()
  })

  test('is given if it hides all versions, or an address, whether or not that exists', async () => {
    await configure({ policy: { versions: { [WIDGET]: { constraint: '> 3', reason: REASON } } } })
    expect((await list(online)).error).toContain(NOTICE)
    expect(await explain(online, '1.0.0')).toContain(`1.0.0 ${NOTICE}`)
    await configure({ policy: EXCLUDING })
    for (const address of [WIDGET, `${WIDGET}x`]) {
      expect(await list(online, address)).toMatchObject({ code: 'PROVIDER_NOT_FOUND', error: `${address} ${NOTICE}` })
      expect(await browse(`providers/${address}`)).toContain(ESCAPED)
    }
  })

  const named = (own: object) => ({ auth: { anonymous: 'own', tokens: {} }, policies: { own } })
  const ONLY_OTHERS = { include: ['*/other/*'] }
  test.each([
    { policy: EXCLUDING, ...named({ providers: ONLY_OTHERS }) },
    { policy: banning(REASON), ...named({ providers: ONLY_OTHERS }) },
    { policy: { providers: { ...EXCLUDING.providers, ...ONLY_OTHERS } } },
    { policy: { providers: { exclude: [...EXCLUDING.providers.exclude, WIDGET] } } },
  ])('stays secret if something else hides the address too: %j', async (config) => {
    await using mirror = await start(config)
    const paths = [
      `/v1/providers/${WIDGET}/versions`,
      DOWNLOAD,
      `/${EXPLAIN_MISSING_VERSION_PATH}${WIDGET}?version=1.1.0`,
      `/browse/providers/${WIDGET}`,
      `/browse/repositories/${REPOSITORY}`,
      ...('auth' in config ? [REFS] : []),
    ]
    for (const path of paths) {
      const { status, body } = await mirror.request(path)
      expect([401, 404], path).toContain(status)
      expect(body.toString(), path).not.toMatch(/Löscht|banned/)
    }
  })

  test('does not show that a provider exists whose versions are all hidden without it', async () => {
    await configure({ policy: { versions: { [WIDGET]: ['> 3', { constraint: '> 4', reason: REASON }] } } })
    expect((await list(online)).error).toContain('it does not exist, or is not allowed')
  })

  test('passes through a sidecar, also one with a policy', async () => {
    await configure({ policy: banning(REASON) })
    await using plain = await startSidecarOf(online, REGISTRY_HOST)
    expect((await list(plain)).warnings).toEqual([`${WIDGET} 1.1.0 ${NOTICE}`])
    expect(await explain(plain, '1.1.0')).toContain(NOTICE)
    await using strict = await startSidecarOf(online, REGISTRY_HOST, { policy: { versions: { [WIDGET]: '< 1.2' } } })
    expect(await explain(strict, '1.1.0')).toContain(NOTICE)
    expect(await explain(strict, '1.1.0')).not.toContain('1.2.0')
    expect((await strict.request(DOWNLOAD)).json().error).toContain(NOTICE)
  })

  test('crosses two air gaps, and changes without lifting the ban', async () => {
    await using sealed = await start({ mode: 'sealed' })
    await using inner = await start({ mode: 'sealed' })
    const added = await run(sealed, 'import', unbanned, await exportUnder(banning(REASON)))
    expect(added).toContain(`added a ban: ${WIDGET} must satisfy "!= 1.1.0"; reason: "${REASON}"`)
    expect((await openConsole(sealed, 'policies')).split(ESCAPED)).toHaveLength(3)
    const passedOn = testbed.newPath()
    await run(sealed, 'export', passedOn)
    await run(inner, 'import', passedOn)
    expect(await explain(inner, '1.1.0')).toContain(NOTICE)
    expect((await inner.request(REFS)).body.toString()).toContain(NOTICE)

    const changed = await run(sealed, 'import', await exportUnder(banning('Other')))
    expect(changed).toContain(`changed the reason of a ban: git::${REPOSITORY} is excluded; reason: "Other"`)
    const removed = await run(sealed, 'import', await exportUnder(banning()))
    expect(removed).toContain('removed the reason of a ban')
    expect(changed + removed).not.toMatch(/lifted|added a ban|is now banned/)
    expect(await explain(sealed, '1.1.0')).toContain('is banned by the policy of this mirror.')
  })

  test('is a warning at a sealed mirror, although the export has left out the banned version', async () => {
    await using sealed = await start({ mode: 'sealed' })
    await run(sealed, 'import', await exportUnder(banning(REASON)))
    expect((await list(sealed)).warnings).toEqual([`${WIDGET} must satisfy "!= 1.1.0" at this mirror: ${REASON}`])
  })

  test('is given by a sealed mirror that has no version of the provider', async () => {
    await using sealed = await start({ mode: 'sealed' })
    await run(sealed, 'import', await exportUnder({ versions: { [WIDGET]: { constraint: '> 3', reason: REASON } } }))
    expect(await explain(sealed, '1.1.0')).toContain(NOTICE)
    expect(await explain(sealed, '4.0.0')).toContain('is not on this sealed mirror')
  })

  test('is not needed for the history to name the rule that hides a repository', async () => {
    await using sealed = await start({ mode: 'sealed' })
    await run(sealed, 'import', unbanned, await exportUnder(banning()))
    await expect(testbed.clone(sealed, 'dns')).rejects.toThrow(`does not serve ${REPOSITORY}`)
    const page = await openConsole(sealed, `item?${new URLSearchParams({ q: `git::https://${REPOSITORY}` })}`)
    expect(page).toContain('It is hidden by importedBans.git: ')
    expect(page).toContain('Lift the ban at the mirror that exported it')
  })

  test("survives the console's snippet for another ban", async () => {
    const reason = `"a" \\ $\{HOME}`
    await configure({
      policy: { versions: { [WIDGET]: ['< 3', { constraint: '!= 1.1.0', reason: reason.replace('$', '$$$$') }] } },
    })
    const page = await openConsole(online, `item?${new URLSearchParams({ q: `${WIDGET} 1.0.0` })}`)
    const text = page
      .replaceAll(/<[^>]+>/g, '')
      .replaceAll('&quot;', '"')
      .replaceAll('&lt;', '<')
    const versions = parse(/"\S+": \[.*\]/.exec(text)?.[0] ?? '')
    const { policy } = await loadConfigText(JSON.stringify({ origins: { [REGISTRY_HOST]: {} }, policy: { versions } }))
    expect(policy?.versions.map((rule) => rule.reason)).toEqual([reason, undefined])
    expect(versions[WIDGET][1]).toMatch(/^< 3\S*, != 1.0.0$/)
  })
})
