import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { ZipFile } from 'yazl'
import { findClients, findPrograms } from '../../clients.ts'
import { getGitItemName } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { runsCommonTests, takeTurns } from '../../repetitions.ts'
import {
  formatRequiredProviders,
  getClientCommandName,
  type LaptopRunResult,
  LOCK_FILE,
  type TestLaptop,
  waitForProcessResult,
} from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'
import { normalizeClientOutput, snapshotDirectory } from './observations.ts'

const clients = ['Terraform', 'OpenTofu'].flatMap((name) => findClients().find(({ product }) => product === name) ?? [])
const [terragrunt = ''] = findPrograms('terragrunt')
const MODES = { 'terraform-provider-widget_v1.0.0': 0o100775, LICENSE: 0o100444, 'docs/README': 0o100600 }
const MAIN =
  formatRequiredProviders({ widget: '1.0.0' }) +
  formatModuleCalls({
    registry: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' },
    git: { source: `${getGitItemName('plain')}.git?ref=v1.0.0` },
  })
const WITH_INPUT = 'variable "instance-count" {\n  default = 1\n}\noutput "count" {\n  value = var.instance-count\n}\n'

describe.runIf(hasPrograms('terraform', 'git', 'make'))('a client under exec', () => {
  let world: ExecComparisonFixture

  beforeAll(async () => {
    world = await ExecComparisonFixture.open()
    const { stage } = world
    // Each module needs its own repository. A client clones a shared source once, and copies it without `.git` for the
    // other module. Terraform 1.15 installs modules in random order, so even two runs without `exec` would differ.
    await stage.publish('plain')
    await stage.publish('net')
    stage.origin.publishModule({
      module: 'acme/net/aws',
      version: '1.0.0',
      location: `${getGitItemName('net')}.git?ref=v1.0.0`,
    })
    const zip = new ZipFile()
    for (const [name, mode] of Object.entries(MODES)) zip.addBuffer(Buffer.from(name), name, { mode })
    zip.end()
    const archive = await buffer(zip.outputStream)
    await stage.origin.publish({
      provider: 'acme/widget',
      version: '1.0.0',
      platforms: [CURRENT_PLATFORM],
      archive: () => archive,
    })
  })
  afterAll(() => world?.[Symbol.asyncDispose]())

  describe.each(clients)('$name', (client) => {
    const name = getClientCommandName(client)
    const runsAllTests = runsCommonTests(client, clients)
    let laptop: TestLaptop
    let lock: string

    beforeAll(async () => {
      laptop = await world.addUser(client)
      Object.assign(laptop.env, { TG_TF_PATH: name, TG_NO_COLOR: 'true', TG_NO_AUTO_PROVIDER_CACHE_DIR: 'true' })
      const cwd = await laptop.project({ 'main.tf': MAIN })
      await waitForProcessResult(laptop.start([name, 'init'], { cwd }))
      lock = await readFile(join(cwd, LOCK_FILE), 'utf8')
    })
    afterAll(() => laptop?.[Symbol.asyncDispose]())

    async function compare(command: readonly string[], files: Record<string, string>, env = {}) {
      const cwd = await laptop.project({ 'main.tf': MAIN, ...files })
      const observe = async (run: LaptopRunResult) => {
        // The mirror serves a registry module as an archive, which has modes of its own and no git directory.
        const found = Object.entries(await snapshotDirectory(cwd)).filter(
          ([path]) => !path.includes('modules/registry/'),
        )
        return { output: normalizeClientOutput(run), files: Object.fromEntries(found) }
      }
      return await world.compare(laptop, command, { cwd, env, observe })
    }

    const STARTS = {
      directly: [name, 'init'],
      'by make': ['make'],
      'by a script': ['sh', '-c', `umask 027; ${name} init && ${name} init`],
      'by its full path': ['env', client.program, 'init'],
      ...(hasPrograms('terragrunt') && { 'by Terragrunt': [terragrunt, 'init'] }),
    }
    test.each(takeTurns(Object.entries(STARTS), client, clients))(
      'leaves the same output, lock file and .terraform when started %s',
      async (how, command) => {
        const files = { Makefile: `init:\n\t${name} init\n`, 'terragrunt.hcl': '' }
        const locked = await compare(command, {
          ...files,
          ...(how !== 'by Terragrunt' && { [LOCK_FILE]: how === 'by make' ? lock.replace(/.*h1:.*\n/, '') : lock }),
        })
        expect(locked).toMatchObject({ code: 0, directConnections: 0 })
        expect(locked.summary.includes('1 provider prepared')).toBe(how !== 'by its full path')
      },
    )

    test('does not prepare providers that the other client locked from its own registry', async () => {
      const [other, host] = name === 'tofu' ? ['terraform', 'terraform.io'] : ['tofu', 'opentofu.org']
      const entry = `\nprovider "registry.${host}/hashicorp/gone" {\n  version = "1.0.0"\n}\n`
      const run = await compare([name, 'init'], {
        [LOCK_FILE]: lock.replace(`"${name} init"`, `"${other} init"`) + entry,
      })
      expect(run).toMatchObject({ code: 0, summary: expect.not.stringContaining('hashicorp/gone') })
    })

    test.runIf(runsAllTests)('a failing init gives the same output and files with and without exec', async () => {
      const files = { 'broken.tf': 'module "m" {}\n', [LOCK_FILE]: lock.replace(/.*h1:.*\n/, '') }
      expect((await compare([name, 'init'], files)).code).toBe(1)
    })

    test.runIf(runsAllTests && hasPrograms('terragrunt'))(
      'receives a Terragrunt input whose name has a hyphen',
      async () => {
        const cwd = await laptop.project({
          'main.tf': WITH_INPUT,
          'terragrunt.hcl': 'inputs = {\n  instance-count = 3\n}\n',
        })
        const command = [terragrunt, 'plan', '-detailed-exitcode', '-no-color']
        const { code, stdout } = await world.compare(laptop, command, { cwd, observe: normalizeClientOutput })
        expect({ code, stdout }).toEqual({ code: 2, stdout: expect.stringContaining('count = "3"') })
      },
    )

    test.runIf(hasPrograms('terragrunt'))(
      "installs through the mirror behind Terragrunt's provider cache",
      async () => {
        // Fills the mirror, so that the counts do not depend on earlier tests.
        await laptop.exec([name, 'init'], { cwd: await laptop.project({ 'main.tf': MAIN }) })
        const cwd = await laptop.project({ 'main.tf': MAIN, 'terragrunt.hcl': '' })
        const env = {
          TG_PROVIDER_CACHE: '1',
          TG_PROVIDER_CACHE_REGISTRY_NAMES: REGISTRY_HOST,
          https_proxy: 'http://127.0.0.1:1',
        }
        const { code, stderr, summary } = await laptop.exec([terragrunt, 'init'], { cwd, env })
        expect({ code, summary }, stderr).toEqual({
          code: 0,
          summary: expect.stringMatching(/^3 cache hits, 0 downloads (?!.*Bypassed)/),
        })
      },
    )

    const CACHE = 'plugin_cache_dir = "$PWD/cache"\n'
    const NAMED_FILES = [
      ['that the command names', `export TF_CLI_CONFIG_FILE=own.tfrc; ${name} init`],
      [
        'that the command names unless one is set',
        `export TF_CLI_CONFIG_FILE=\${TF_CLI_CONFIG_FILE:-own.tfrc}; ${name} init`,
      ],
    ]
    test.each([
      ...takeTurns(NAMED_FILES, client, clients),
      ['that the command writes', `export HOME=$PWD; cp own.tfrc .${name}rc; ${name} init; rm -rf .terraform.d`],
    ])('reads the CLI configuration %s, and still uses the mirror', async (_, script) => {
      const files = { 'own.tfrc': CACHE, 'cache/.keep': '' }
      const { observed, directConnections } = await compare(['sh', '-c', script], files)
      expect(Object.keys(observed.files)).toContain(`cache/${REGISTRY_HOST}`)
      expect(directConnections).toBe(0)
    })

    test.runIf(runsAllTests)('reads a CLI configuration from a pipe', async () => {
      const cwd = await laptop.project({ 'main.tf': MAIN, 'own.tfrc': CACHE, 'cache/.keep': '' })
      const wrapper = ['bash', '-c', 'TF_CLI_CONFIG_FILE=<(cat own.tfrc) "$@"', 'bash']
      const observe = () => readdir(join(cwd, 'cache'))
      const run = await world.compare(laptop, ['env', name, 'init'], { cwd, wrapper, observe })
      expect(run).toMatchObject({ code: 0, directConnections: 0 })
    })

    test.runIf(runsAllTests)('uses the mirror when a provisioner runs init', async () => {
      const provisioner = `resource "terraform_data" "a" {\n  provisioner "local-exec" {\n    command = "${name} -chdir=inner init"\n  }\n}\n`
      const cwd = await laptop.project({ 'main.tf': provisioner, 'inner/main.tf': MAIN })
      const env = { https_proxy: 'http://127.0.0.1:1' }
      expect((await laptop.exec([name, 'apply', '-auto-approve'], { cwd, env })).code).toBe(0)
    })

    test.runIf(runsAllTests)('the summary reports a client that bypasses the mirror', async () => {
      const wrapper = `#!/bin/sh\nTF_CLI_CONFIG_FILE=/dev/null exec "${client.program}" "$@"\n`
      const cwd = await laptop.project({ 'main.tf': MAIN, [name]: wrapper })
      await waitForProcessResult(laptop.start(['chmod', '+x', name], { cwd }))
      expect((await laptop.exec([`./${name}`, 'init'], { cwd })).summary).toContain(
        `Bypassed the mirror: ${REGISTRY_HOST}/acme/widget; ${REGISTRY_HOST}/acme/net/aws`,
      )
      const other = await laptop.project({ 'main.tf': formatRequiredProviders({ widget: '1.0.0' }) })
      expect((await laptop.exec(['env', join(cwd, name), 'init'], { cwd: other })).summary).toContain('bypassed')
    })
  })
})
