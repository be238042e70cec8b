import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findClients, sampleClients } from '../clients.ts'
import { GitTestbed } from '../fixtures/git-testbed.ts'
import type { TestMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { publishModuleFiles } from '../fixtures/origin/sample-modules.ts'
import { CURRENT_PLATFORM, createWorkspace, formatHostBlock } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { formatRequiredProviders, getClientCommandName, TestLaptop } from './laptop.ts'

const ACME = `${REGISTRY_HOST}/acme`
const reason = 'Löscht Daten, see https://wiki.example.test/1'
const NOTICE = `is banned by the policy of this mirror: ${reason}`

describe.runIf(hasPrograms('terraform', 'git'))('the reason of a ban', () => {
  const opened = new AsyncDisposableStack()
  let mirror: TestMirror

  beforeAll(async () => {
    const testbed = opened.use(await GitTestbed.open())
    for (const version of ['1.0.0', '1.1.0']) {
      await testbed.origin.publish({ provider: 'acme/widget', version, platforms: [CURRENT_PLATFORM] })
      publishModuleFiles(testbed.origin, 'acme/net/aws', version, { 'main.tf': '# net' })
    }
    const ban = { constraint: '!= 1.1.0', reason }
    const policy = {
      versions: { [`${ACME}/widget`]: ban, [`${ACME}/net/aws`]: ban },
      providers: { exclude: [{ pattern: `${ACME}/old`, reason }] },
      git: { exclude: [{ pattern: `${REGISTRY_HOST}/git/acme/dns`, reason }] },
    }
    mirror = opened.use(await testbed.start({ policy }))
  })
  afterAll(() => opened.disposeAsync())

  describe.each(sampleClients(findClients()))('with $product $version', (client) => {
    test.each([
      ['a provider version', formatRequiredProviders({ widget: '1.1.0' })],
      ['a provider', formatRequiredProviders({ old: '1.0.0' })],
      ['a module version', `module "m" {\n  source = "${ACME}/net/aws"\n  version = "1.1.0"\n}\n`],
      ['a repository', `module "m" {\n  source = "git::https://${REGISTRY_HOST}/git/acme/dns.git"\n}\n`],
    ])('exec prints it for %s', async (_, main) => {
      await using laptop = await TestLaptop.create(client)
      await laptop.useMirror(mirror)
      const cwd = await laptop.project({ 'main.tf': main })
      const { code, stderr } = await laptop.exec([getClientCommandName(client), 'init'], { cwd })
      expect(code).toBe(1)
      expect(stderr).toContain(NOTICE)
    })

    test.each([
      ['>= 1.0', 0],
      ['1.1.0', 1],
    ])('a plain init of "%s" prints it as a warning of the registry', async (version, code) => {
      const services = { 'providers.v1': new URL(`v1/providers/${REGISTRY_HOST}/`, mirror.url).href }
      await using workspace = await createWorkspace({
        providers: { widget: { source: `${ACME}/widget`, version } },
        cliConfig: formatHostBlock(REGISTRY_HOST, services),
        caPem: mirror.caPem,
        program: client.program,
      })
      const result = await workspace.run(['init'])
      expect(result).toMatchObject({ code, output: expect.stringContaining(`${ACME}/widget 1.1.0 ${NOTICE}`) })
    })
  })
})
