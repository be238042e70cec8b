import { hash } from 'node:crypto'
import { globSync } from 'node:fs'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { commandOf, finish, Laptop, LOCK_FILE } from '../../client/laptop.ts'
import { findClients, sampleClients } from '../../clients.ts'
import { blocksOf } from '../../docs/guide.ts'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { type LocalMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { createOriginKey } from '../../fixtures/origin/origin-key.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { CURRENT_PLATFORM, hostConfig, networkMirrorConfig } from '../../fixtures/terraform-cli.ts'
import { requires } from '../../prerequisites.ts'
import { HOST, NETWORK, NO_ORIGIN, publishing, release, TOOL, write, zipOf } from './in-house-fixture.ts'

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
    let server: Laptop
    let mirror: LocalMirror
    let zipHashes: string[]

    beforeAll(async () => {
      server = await Laptop.create()
      const [key, stranger] = await Promise.all([createOriginKey(), createOriginKey()])
      const root = await write(join(server.root, 'in-house'), {
        'modules/team/network/aws/1.2.0.zip': zipOf({ 'main.tf': '' }),
      })
      const unsigned = await release('1.0.0', { platforms })
      zipHashes = Object.values(unsigned).map((zip) => `zh:${hash('sha256', zip)}`)
      await write(join(root, TOOL), unsigned)
      await write(join(root, SIGNED, 'team/tool'), await release('1.0.0', { platforms, sums: key }))
      await write(
        join(root, SIGNED, 'team/wrong'),
        await release('1.0.0', { type: 'wrong', platforms, sums: stranger }),
      )
      await write(join(root, SIGNED, 'team/bare'), await release('1.0.0', { type: 'bare', platforms, sums: true }))
      await write(join(root, SIGNED, 'team/changed'), {
        ...(await release('1.0.0', { type: 'changed', platforms, sums: key })),
        ...(await release('1.0.0', { type: 'changed', platforms, program: 'changed' })),
      })
      await server.write({ 'release.asc': key.asciiArmor })
      const origins = {
        [HOST]: { filesystem: root },
        [SIGNED]: { filesystem: root, keys: join(server.home, 'release.asc') },
      }
      mirror = await startMirror({ origin: NO_ORIGIN, config: { mode: 'sealed', origins } })
    })
    beforeEach(() => expect.poll(() => mirror.logText).toContain('the mirror signs the providers'))
    afterAll(async () => {
      await mirror[Symbol.asyncDispose]()
      await server[Symbol.asyncDispose]()
    })

    describe.each(sampleClients(clients))('$name', (client) => {
      test.each(['network mirror', 'registry'])(
        'installs and locks only correctly signed in-house providers, over the %s protocol',
        async (protocol) => {
          await using laptop = await Laptop.create(client)
          const hosts = [HOST, SIGNED].map((host) =>
            hostConfig(host, {
              'modules.v1': `${mirror.url}v1/modules/${host}/`,
              ...(protocol === 'registry' && { 'providers.v1': `${mirror.url}v1/providers/${host}/` }),
            }),
          )
          const installation = protocol === 'registry' ? '' : networkMirrorConfig(mirror.baseUrl)
          await laptop.write({ 'cli.tfrc': installation + hosts.join(''), 'ca.pem': mirror.caPem })
          const env = { TF_CLI_CONFIG_FILE: join(laptop.home, 'cli.tfrc'), SSL_CERT_FILE: join(laptop.home, 'ca.pem') }
          const run = (cwd: string, args: string[]) => finish(laptop.start([client.program, ...args], { cwd, env }))
          const from = protocol === 'registry' ? [] : [`-net-mirror=${mirror.baseUrl}`]
          const lock = ['providers', 'lock', ...from, ...platforms.map((platform) => `-platform=${platform}`)]

          const module = `module "network" {\n  source = "${NETWORK}"\n}\n`
          const good = await laptop.project({ 'main.tf': requiring(TOOL, `${SIGNED}/team/tool`) + module })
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
      await using laptop = await Laptop.create(client)
      await laptop.write({ 'ca.pem': mirror.caPem })
      const settings = {
        networkMirror: mirror.baseUrl,
        caFile: join(laptop.home, 'ca.pem'),
        allowPrivateAddresses: true,
        verification: { signatures: 'whenListed' },
      }
      await using second = await startMirror({ origin: NO_ORIGIN, config: { origins: { [HOST]: settings } } })
      await expect
        .poll(async () => (await second.request(`/v1/providers/${TOOL}/1.0.0/download/windows/amd64`)).status)
        .toBe(200)
      await laptop.useMirror(second)
      const cwd = await laptop.project({ 'main.tf': requiring(TOOL) })
      expect(await laptop.exec([commandOf(client), 'init'], { cwd })).toMatchObject({ code: 0 })
      for (const zh of zipHashes) expect(await readFile(join(cwd, LOCK_FILE), 'utf8')).toContain(zh)
      expect((await askAdmin(second, '/packages')).json.items).toMatchObject([
        { authentication: { rule: 'stated-checksum' } },
      ])
    })

    test('an in-house origin serves a directory written by `providers mirror`', async () => {
      await using laptop = await Laptop.create(clients[0])
      await laptop.write({
        'cli.tfrc': hostConfig(HOST, { 'providers.v1': `${mirror.url}v1/providers/${HOST}/` }),
        'ca.pem': mirror.caPem,
      })
      const env = { TF_CLI_CONFIG_FILE: join(laptop.home, 'cli.tfrc'), SSL_CERT_FILE: join(laptop.home, 'ca.pem') }
      const cwd = await laptop.project({ 'main.tf': requiring(TOOL) })
      const copy = join(laptop.root, 'copy')
      const copied = await finish(laptop.start([clients[0]?.program ?? '', 'providers', 'mirror', copy], { cwd, env }))
      expect(copied).toMatchObject({ code: 0 })
      const config = { mode: 'sealed', origins: { [HOST]: { filesystem: copy } } }
      await using second = await startMirror({ origin: NO_ORIGIN, config })
      await expect.poll(() => second.logText).toContain('the mirror signs the providers')
      const { body } = await second.archive(TOOL, '1.0.0', CURRENT_PLATFORM)
      expect(`zh:${hash('sha256', body)}`).toBe(zipHashes[0])
      expect(second.logText).not.toContain('needs attention')
    })

    test.runIf(requires('terraform-provider-random', realProvider !== undefined))(
      'following docs/in-house.md publishes a real provider and module that work in a plan',
      async () => {
        const [shell = '', hcl = ''] = ['sh', 'hcl'].map((kind) => blocksOf('in-house.md', kind)[0])
        const { origins } = parse(blocksOf('company-setup.md', 'yaml', '7. Add a private registry').join(''))
        const [client] = clients
        if (client === undefined) return
        await using laptop = await Laptop.create(client)
        const main = `${hcl.replaceAll('tool', 'random')}resource "random_pet" "name" {}\n`
        const cwd = await laptop.project({ 'main.tf': main, 'network/main.tf': 'locals {}' })
        const program = await readFile(realProvider ?? '')
        await write(
          join(cwd, 'dist'),
          await release('1.0.0', { type: 'random', platforms: [CURRENT_PLATFORM], program, sums: true }),
        )
        const config = { origins, mode: 'sealed' }
        await using own = await startMirror({ origin: NO_ORIGIN, config })
        await expect.poll(() => own.logText).toContain('the mirror signs the providers')
        await laptop.useMirror(own)
        for (const command of shell.trim().split('\n')) {
          const [, , path = '', ...rest] = command
            .replace('tool', 'random')
            .replace(/ --server.*/, '')
            .split(' ')
          expect(await runCommand(await publishing(own, [join(cwd, path), ...rest]))).toMatchObject({ code: 0 })
        }
        expect(await laptop.exec([commandOf(client), 'init'], { cwd })).toMatchObject({ code: 0 })
        const plan = await finish(laptop.start([client.program, 'plan', '-no-color'], { cwd }))
        expect(plan.stdout + plan.stderr).toContain('1 to add')
      },
    )
  },
)
