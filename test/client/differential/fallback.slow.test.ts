import { globSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findClients } from '../../clients.ts'
import { getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { fetchModuleFiles, formatModuleCalls } from '../../fixtures/module-client.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { runsCommonTests } from '../../repetitions.ts'
import { formatRequiredProviders, getClientCommandName, LOCK_FILE, type TestLaptop } from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'

const clients = ['Terraform', 'OpenTofu'].flatMap((name) => findClients().find(({ product }) => product === name) ?? [])
const TOKEN = 'for-the-origin'
const WIDGET = formatRequiredProviders({ widget: '1.0.0' })
const callModule = (name: string) =>
  formatModuleCalls({ m: { source: `${REGISTRY_HOST}/acme/${name}/aws`, version: '1.0.0' } })
const mayGoDirect = async (mirror: TestMirror, address: string) =>
  (await mirror.request(`/v1/client/direct?address=${address}&version=1.0.0`)).json().allowed

describe.runIf(hasPrograms('terraform', 'git'))("exec's fallback to the origin", () => {
  let world: ExecComparisonFixture

  beforeAll(async () => {
    const config = {
      origins: { [REGISTRY_HOST]: { token: TOKEN } },
      archives: { maxSize: '100kB' },
    }
    world = await ExecComparisonFixture.open(config, { tokens: { [REGISTRY_HOST]: TOKEN } })
    const { origin } = world.stage
    await origin.publish({
      provider: 'acme/widget',
      version: '1.0.0',
      platforms: [CURRENT_PLATFORM],
      archiveBytes: 200_000,
    })
    const location = `git::file://${(await world.stage.publish('local')).path}`
    origin.publishModule({ module: 'acme/local/aws', version: '1.0.0', location })
  })
  afterAll(() => world?.[Symbol.asyncDispose]())

  test.each([
    ['allowedHosts', { origins: { [REGISTRY_HOST]: { allowedHosts: [] } } }],
    ['url', { origins: { [REGISTRY_HOST]: { url: 'https://other.example.test' } } }],
    ['an in-house origin', { origins: { 'own.example.test': { filesystem: './none' } } }, 'own.example.test'],
    ['a sealed mirror', { mode: 'sealed' }],
    ['a policy', { policy: { modules: { exclude: [`${REGISTRY_HOST}/acme/*/*`] } } }],
  ])('the mirror denies a direct download from the origin with %s', async (_, config, host = REGISTRY_HOST) => {
    await using mirror = await world.stage.start(config)
    expect(await mayGoDirect(mirror, `${host}/acme/local/aws`)).toBe(false)
  })

  test('the mirror denies a direct download of a module that it has fetched before', async () => {
    await world.stage.publish('seen')
    world.stage.origin.publishModule({
      module: 'acme/seen/aws',
      version: '1.0.0',
      location: `${getGitItemName('seen')}.git`,
    })
    await using mirror = await world.stage.start({ origins: { [REGISTRY_HOST]: { token: TOKEN } } })
    expect(await mayGoDirect(mirror, `${REGISTRY_HOST}/acme/seen/aws`)).toBe(true)
    await fetchModuleFiles(mirror, 'acme/seen/aws', '1.0.0')
    expect((await runAdminCommand(mirror, 'purge', `${REGISTRY_HOST}/acme/seen/aws`, '--yes')).code).toBe(0)
    expect(await mayGoDirect(mirror, `${REGISTRY_HOST}/acme/seen/aws`)).toBe(false)
  })

  describe.each(clients)('$name', (client) => {
    const init = [getClientCommandName(client), 'init']
    const runsAllTests = runsCommonTests(client, clients)
    let laptop: TestLaptop

    beforeAll(async () => {
      laptop = await world.addUser(client)
      await laptop.write({ '.terraformrc': `credentials "${REGISTRY_HOST}" {\n  token = "${TOKEN}"\n}\n` })
    })
    afterAll(() => laptop?.[Symbol.asyncDispose]())

    async function compare(main: string, env = {}) {
      const cwd = await laptop.project({ 'main.tf': main })
      const observe = () => {
        const files = globSync([LOCK_FILE, '.terraform/**/{*.tf,terraform-provider-*}'], { cwd }).sort()
        return Promise.all(files.map((file) => readFile(join(cwd, file), 'latin1')))
      }
      return await world.compare(laptop, init, { cwd, env, observe })
    }

    test("exec downloads from the origin if the mirror has no space or cannot fetch a module's source", async () => {
      const { code, summary } = await compare(WIDGET + callModule('local'))
      expect(code).toBe(0)
      expect(summary).toContain(`${REGISTRY_HOST}/acme/widget (the mirror failed with STORAGE_FULL)`)
      expect(summary).toContain(`${REGISTRY_HOST}/acme/local/aws (the mirror failed with MODULE_SOURCE_REFUSED)`)
    })

    test.runIf(runsAllTests)('exec does not fall back to the origin unless the mirror allows it', async () => {
      await using strict = await world.stage.start({ origins: { [REGISTRY_HOST]: { token: TOKEN, allowedHosts: [] } } })
      await using other = await world.addUser(client)
      await other.useMirror(strict)
      const env = { [`TF_TOKEN_${REGISTRY_HOST.replaceAll('.', '_')}`]: TOKEN }
      expect(
        await other.exec(init, { cwd: await other.project({ 'main.tf': callModule('local') }), env }),
      ).toMatchObject({
        code: 1,
        summary: expect.stringMatching(/Rejected: .*MODULE_SOURCE_REFUSED/),
      })
    })

    test.runIf(runsAllTests)(
      "the built-in mirror fetches a private provider with the client's registry token",
      async () => {
        await laptop.configureBuiltIn(world.stage.origin)
        expect(await compare(WIDGET, { TERRAMIRROR_URL: '' })).toMatchObject({
          code: 0,
          summary: expect.stringMatching(
            /^0 cache hits, 1 download through the built-in mirror\. Not prepared: [^;]* registry tokens, did not choose it$/,
          ),
        })
      },
    )
  })
})
