import { hash } from 'node:crypto'
import { globSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { getClientCommandName, LOCK_FILE, TestLaptop, waitForProcessResult } from '../../client/laptop.ts'
import { findClients, sampleClients } from '../../clients.ts'
import { readDocsCodeBlocks } from '../../docs/guide.ts'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, formatHostBlock, networkMirrorConfig } from '../../fixtures/terraform-cli.ts'
import { requires } from '../../prerequisites.ts'
import { takeTurns } from '../../repetitions.ts'
import {
  buildExecutableZip,
  buildPublishArguments,
  buildReleaseFiles,
  IN_HOUSE_HOST,
  IN_HOUSE_MODULE,
  IN_HOUSE_PROVIDER,
  NO_UPSTREAM_ORIGIN,
  writeFileTree,
} from './in-house-fixture.ts'

const SIGNED = 'signed.acme.example'
const clients = findClients()
const platforms = [CURRENT_PLATFORM, 'windows_amd64']
const [realProvider] = globSync(
  join(import.meta.dirname, '../../../build/clients/terraform-provider-random/**/terraform-provider-random_v*'),
)

const requiring = (...sources: string[]) =>
  `terraform {\n  required_providers {\n${sources.map((source, index) => `    p${index} = { source = "${source}" }\n`).join('')}  }\n}\n`

describe.runIf(requires('terraform', clients.length > 0))(
  'in-house origins with real Terraform and OpenTofu clients',
  () => {
    let server: TestLaptop
    let mirror: InProcessTestMirror
    let zipHashes: string[]

    beforeAll(async () => {
      server = await TestLaptop.create()
      const [key, stranger] = await Promise.all([createOriginSigningKey(), createOriginSigningKey()])
      const root = await writeFileTree(join(server.root, 'in-house'), {
        'modules/team/network/aws/1.2.0.zip': buildExecutableZip({ 'main.tf': '' }),
      })
      const unsigned = await buildReleaseFiles('1.0.0', { platforms })
      zipHashes = Object.values(unsigned).map((zip) => `zh:${hash('sha256', zip)}`)
      await writeFileTree(join(root, IN_HOUSE_PROVIDER), unsigned)
      await writeFileTree(join(root, SIGNED, 'team/tool'), await buildReleaseFiles('1.0.0', { platforms, sums: key }))
      await writeFileTree(
        join(root, SIGNED, 'team/wrong'),
        await buildReleaseFiles('1.0.0', { type: 'wrong', platforms, sums: stranger }),
      )
      await writeFileTree(
        join(root, SIGNED, 'team/bare'),
        await buildReleaseFiles('1.0.0', { type: 'bare', platforms, sums: true }),
      )
      await writeFileTree(join(root, SIGNED, 'team/changed'), {
        ...(await buildReleaseFiles('1.0.0', { type: 'changed', platforms, sums: key })),
        ...(await buildReleaseFiles('1.0.0', { type: 'changed', platforms, program: 'changed' })),
      })
      await server.write({ 'release.asc': key.asciiArmor })
      const origins = {
        [IN_HOUSE_HOST]: { filesystem: root },
        [SIGNED]: { filesystem: root, keys: join(server.home, 'release.asc') },
      }
      mirror = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config: { mode: 'sealed', origins } })
    })
    beforeEach(() => expect.poll(() => mirror.logText).toContain('the mirror signs the providers'))
    afterAll(async () => {
      await mirror[Symbol.asyncDispose]()
      await server[Symbol.asyncDispose]()
    })

    describe.each(sampleClients(clients))('$name', (client) => {
      test.each(takeTurns(['network mirror', 'registry'], client, sampleClients(clients)))(
        'installs and locks only correctly signed in-house providers, over the %s protocol',
        async (protocol) => {
          await using laptop = await TestLaptop.create(client)
          const hosts = [IN_HOUSE_HOST, SIGNED].map((host) =>
            formatHostBlock(host, {
              'modules.v1': `${mirror.url}v1/modules/${host}/`,
              ...(protocol === 'registry' && { 'providers.v1': `${mirror.url}v1/providers/${host}/` }),
            }),
          )
          const installation = protocol === 'registry' ? '' : networkMirrorConfig(mirror.baseUrl)
          await laptop.write({ 'cli.tfrc': installation + hosts.join(''), 'ca.pem': mirror.caPem })
          const env = { TF_CLI_CONFIG_FILE: join(laptop.home, 'cli.tfrc'), SSL_CERT_FILE: join(laptop.home, 'ca.pem') }
          const run = (cwd: string, args: string[]) =>
            waitForProcessResult(laptop.start([client.program, ...args], { cwd, env }))
          const from = protocol === 'registry' ? [] : [`-net-mirror=${mirror.baseUrl}`]
          const lock = ['providers', 'lock', ...from, ...platforms.map((platform) => `-platform=${platform}`)]

          const module = `module "network" {\n  source = "${IN_HOUSE_MODULE}"\n}\n`
          const good = await laptop.project({ 'main.tf': requiring(IN_HOUSE_PROVIDER, `${SIGNED}/team/tool`) + module })
          expect(await run(good, ['init'])).toMatchObject({ code: 0 })
          const installed = await readFile(join(good, LOCK_FILE), 'utf8')
          if (protocol === 'registry') for (const zh of zipHashes) expect(installed.split(zh)).toHaveLength(3)
          await rm(join(good, LOCK_FILE))
          expect(await run(good, lock)).toMatchObject({ code: 0 })
          expect((await readFile(join(good, LOCK_FILE), 'utf8')).match(/"h1:/g)).toHaveLength(4)

          const types = ['wrong', 'bare', 'changed']
          const bad = await laptop.project({ 'main.tf': requiring(...types.map((type) => `${SIGNED}/team/${type}`)) })
          for (const args of [['init'], lock]) {
            const { code, stderr } = await run(bad, args)
            expect(code).toBe(1)
            for (const type of types) expect(stderr).toContain(`team/${type}`)
          }
          expect(globSync('.terraform/**/terraform-provider-*', { cwd: bad })).toEqual([])
        },
      )
    })

    test.each(sampleClients(clients))('$name installs from a network mirror origin through exec', async (client) => {
      await using laptop = await TestLaptop.create(client)
      await laptop.write({ 'ca.pem': mirror.caPem })
      const settings = {
        networkMirror: mirror.baseUrl,
        caFile: join(laptop.home, 'ca.pem'),
        allowPrivateAddresses: true,
        verification: { signatures: 'whenListed' },
      }
      await using second = await startMirror({
        origin: NO_UPSTREAM_ORIGIN,
        config: { origins: { [IN_HOUSE_HOST]: settings } },
      })
      await expect
        .poll(
          async () => (await second.request(`/v1/providers/${IN_HOUSE_PROVIDER}/1.0.0/download/windows/amd64`)).status,
        )
        .toBe(200)
      await laptop.useMirror(second)
      const cwd = await laptop.project({ 'main.tf': requiring(IN_HOUSE_PROVIDER) })
      expect(await laptop.exec([getClientCommandName(client), 'init'], { cwd })).toMatchObject({ code: 0 })
      for (const zh of zipHashes) expect(await readFile(join(cwd, LOCK_FILE), 'utf8')).toContain(zh)
      expect((await requestAdmin(second, '/packages')).json.items).toMatchObject([
        { authentication: { rule: 'stated-checksum' } },
      ])
    })

    test('an in-house origin serves a directory written by `providers mirror`', async () => {
      await using laptop = await TestLaptop.create(clients[0])
      await laptop.write({
        'cli.tfrc': formatHostBlock(IN_HOUSE_HOST, { 'providers.v1': `${mirror.url}v1/providers/${IN_HOUSE_HOST}/` }),
        'ca.pem': mirror.caPem,
      })
      const env = { TF_CLI_CONFIG_FILE: join(laptop.home, 'cli.tfrc'), SSL_CERT_FILE: join(laptop.home, 'ca.pem') }
      const cwd = await laptop.project({ 'main.tf': requiring(IN_HOUSE_PROVIDER) })
      const copy = join(laptop.root, 'copy')
      const copied = await waitForProcessResult(
        laptop.start([clients[0]?.program ?? '', 'providers', 'mirror', copy], { cwd, env }),
      )
      expect(copied).toMatchObject({ code: 0 })
      const config = { mode: 'sealed', origins: { [IN_HOUSE_HOST]: { filesystem: copy } } }
      await using second = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
      await expect.poll(() => second.logText).toContain('the mirror signs the providers')
      const { body } = await second.archive(IN_HOUSE_PROVIDER, '1.0.0', CURRENT_PLATFORM)
      expect(`zh:${hash('sha256', body)}`).toBe(zipHashes[0])
      expect(second.logText).not.toContain('needs attention')
    })

    test.runIf(requires('terraform-provider-random', realProvider !== undefined))(
      'following docs/in-house.md publishes a real provider and module that work in a plan',
      async () => {
        const [shell = '', hcl = ''] = ['sh', 'hcl'].map((kind) => readDocsCodeBlocks('in-house.md', kind)[0])
        const { origins } = parse(readDocsCodeBlocks('company-setup.md', 'yaml', '7. Add a private registry').join(''))
        const [client] = clients
        if (client === undefined) return
        await using laptop = await TestLaptop.create(client)
        const main = `${hcl.replaceAll('tool', 'random')}resource "random_pet" "name" {}\n`
        const cwd = await laptop.project({ 'main.tf': main, 'network/main.tf': 'locals {}' })
        const program = await readFile(realProvider ?? '')
        await writeFileTree(
          join(cwd, 'dist'),
          await buildReleaseFiles('1.0.0', { type: 'random', platforms: [CURRENT_PLATFORM], program, sums: true }),
        )
        const config = { origins, mode: 'sealed' }
        await using own = await startMirror({ origin: NO_UPSTREAM_ORIGIN, config })
        await expect.poll(() => own.logText).toContain('the mirror signs the providers')
        await laptop.useMirror(own)
        for (const command of shell.trim().split('\n')) {
          const [, , path = '', ...rest] = command
            .replace('tool', 'random')
            .replace(/ --server.*/, '')
            .split(' ')
          expect(await runCommand(await buildPublishArguments(own, [join(cwd, path), ...rest]))).toMatchObject({
            code: 0,
          })
        }
        expect(await laptop.exec([getClientCommandName(client), 'init'], { cwd })).toMatchObject({ code: 0 })
        const plan = await waitForProcessResult(laptop.start([client.program, 'plan', '-no-color'], { cwd }))
        expect(plan.stdout + plan.stderr).toContain('1 to add')
      },
    )
  },
)
