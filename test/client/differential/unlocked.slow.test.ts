import { once } from 'node:events'
import { readdir, readFile, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { sampleClients } from '../../clients.ts'
import { getGitItemName } from '../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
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

/** Terraform versions order their steps differently. For the first client, the prepare tests cover most `CASES`. */
const clients = sampleClients()
const ANY_WIDGET = formatRequiredProviders({ widget: '>= 1.0.0' })
/** The module allows only an older widget than the root does, and alone needs the gadget. */
const WITH_MODULE =
  ANY_WIDGET + formatModuleCalls({ net: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '2.0.0' } })
const STATE = JSON.stringify({
  version: 4,
  serial: 1,
  lineage: 'a',
  resources: [
    {
      mode: 'managed',
      type: 'gadget_a',
      name: 'a',
      provider: `provider["${REGISTRY_HOST}/acme/gadget"]`,
      instances: [],
    },
  ],
})

interface Case {
  readonly name: string
  readonly main: string
  /** The configuration of a plain `init` that comes first. */
  readonly earlier?: string
  /** Changes the lock file of that `init`, and removes `.terraform`, as in a new checkout. */
  readonly lock?: (text: string) => string
  readonly args?: readonly string[]
  readonly code?: number
  readonly summary: RegExp
}

const withComment = (text: string): string => `# A comment.\n${text}`
const prepared = (count: number): RegExp => new RegExp(` ${count} providers? prepared through \\S+ Verified: [^:]+$`)
const NOTHING = /^(?!.*prepared)/
const BACKEND = 'terraform {\n  backend "http" {}\n}\n'

const CASES: readonly Case[] = [
  { name: 'a module that restricts the version', main: WITH_MODULE, summary: prepared(2) },
  {
    name: 'a lock file that lacks a provider',
    earlier: formatRequiredProviders({ widget: '1.0.0' }),
    lock: withComment,
    main: formatRequiredProviders({ widget: '>= 1.0.0', gadget: '~> 1.0' }),
    summary: prepared(2),
  },
  {
    name: 'a lock file that lacks the provider of a module',
    earlier: formatRequiredProviders({ widget: '1.0.0' }),
    lock: withComment,
    main: WITH_MODULE,
    summary: /1 provider prepared .* Not prepared: \S+gadget 1.0.0 \w+, because .* only a remote module/,
  },
  {
    name: 'an entry without hashes',
    earlier: formatRequiredProviders({ widget: '1.0.0' }),
    lock: (text) => text.replace(/ {2}hashes = \[.*\]\n/s, ''),
    main: ANY_WIDGET,
    summary: prepared(1),
  },
  {
    name: 'a new module that restricts the version, in a directory that is in use',
    earlier: formatModuleCalls({ net: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' } }),
    main: WITH_MODULE,
    summary: prepared(2),
  },
  {
    name: '-upgrade in a new checkout with a module',
    earlier: formatRequiredProviders({ widget: '1.0.0' }),
    lock: withComment,
    main: WITH_MODULE,
    args: ['-upgrade'],
    summary: prepared(2),
  },
  {
    name: '-upgrade in a directory that is in use',
    earlier: formatRequiredProviders({ widget: '1.0.0' }),
    main: ANY_WIDGET,
    args: ['-upgrade'],
    summary: prepared(1),
  },
  {
    name: '-upgrade that finds nothing newer',
    earlier: ANY_WIDGET,
    lock: withComment,
    main: ANY_WIDGET,
    args: ['-upgrade'],
    summary: prepared(1),
  },
  {
    name: 'constraints that nothing meets',
    main: formatRequiredProviders({ widget: '9.0.0', gadget: '1.0.0' }),
    code: 1,
    summary: NOTHING,
  },
  { name: 'a backend that fails', main: ANY_WIDGET + BACKEND, code: 1, summary: NOTHING },
  { name: '-lockfile=readonly', main: ANY_WIDGET, args: ['-lockfile=readonly'], code: 1, summary: NOTHING },
]

describe.runIf(hasPrograms('terraform', 'git'))('an init that chooses versions', () => {
  let world: ExecComparisonFixture
  let address: string
  const backendRequests: string[] = []
  const backend = createServer(({ method, url }, response) => {
    backendRequests.push(`${method} ${url}`)
    response.end(url === '/old' ? '' : STATE)
  })

  beforeAll(async () => {
    world = await ExecComparisonFixture.open()
    const { stage } = world
    for (const version of ['1.0.0', '1.1.0', '2.0.0']) await stage.origin.publish({ provider: 'acme/widget', version })
    await stage.origin.publish({ provider: 'acme/gadget', version: '1.0.0' })
    const modules = { '1.0.0': {}, '1.1.0': { widget: '1.0.0' }, '2.0.0': { widget: '< 2.0.0', gadget: '1.0.0' } }
    for (const [version, providers] of Object.entries(modules)) {
      await stage.publish(`net-${version}`, { 'main.tf': formatRequiredProviders(providers) })
      const location = `${getGitItemName(`net-${version}`)}.git?ref=v1.0.0`
      stage.origin.publishModule({ module: 'acme/net/aws', version, location })
    }
    await once(backend.listen(0, '127.0.0.1'), 'listening')
    address = `-backend-config=address=http://127.0.0.1:${(backend.address() as AddressInfo).port}`
  })
  afterAll(async () => {
    backend.close()
    await world?.[Symbol.asyncDispose]()
  })

  describe.each(clients)('$name', (client) => {
    const init = [getClientCommandName(client), 'init']
    const runsAllTests = runsCommonTests(client, clients)
    let laptop: TestLaptop

    beforeAll(async () => {
      laptop = await world.addUser(client)
    })
    afterAll(() => laptop?.[Symbol.asyncDispose]())

    async function initialize(main: string, ...args: string[]): Promise<string> {
      const cwd = await laptop.project({ 'main.tf': main })
      expect(await waitForProcessResult(laptop.start([...init, ...args], { cwd }))).toMatchObject({ code: 0 })
      return cwd
    }

    /** Compares the files, the requests to the backend and, with `read`, the output. */
    function compare(cwd: string, args: readonly string[], { env = {}, read = normalizeClientOutput } = {}) {
      backendRequests.length = 0
      const observe = async (run: LaptopRunResult) => {
        // The mirror serves a registry module as an archive, which has modes of its own and no git directory.
        const files = Object.entries(await snapshotDirectory(cwd)).filter(([path]) => !path.includes('modules/net/'))
        return { output: read(run), files: Object.fromEntries(files), requests: backendRequests.splice(0) }
      }
      return world.compare(laptop, [...init, ...args], { cwd, env, observe })
    }

    test.each(takeTurns(CASES, client, clients))(
      'init gives the same result with and without exec for $name',
      async ({ main, earlier, lock, args = [], code = 0, summary }) => {
        const cwd = earlier === undefined ? await laptop.project({}) : await initialize(earlier)
        await laptop.write({ 'main.tf': main }, cwd)
        if (lock !== undefined) {
          await laptop.write({ [LOCK_FILE]: lock(await readFile(join(cwd, LOCK_FILE), 'utf8')) }, cwd)
          await rm(join(cwd, '.terraform'), { recursive: true })
        }
        const expected = { code, summary: expect.stringMatching(summary), directConnections: 0 }
        expect(await compare(cwd, args)).toMatchObject(expected)
      },
    )

    test.runIf(runsAllTests)(
      'keeps the locked hashes if an upgraded module rules out the expected version',
      async () => {
        const call = (version: string) =>
          formatModuleCalls({ net: { source: `${REGISTRY_HOST}/acme/net/aws`, version } })
        const cwd = await initialize(formatRequiredProviders({ widget: '1.0.0' }) + call('1.0.0'))
        const lock = (await readFile(join(cwd, LOCK_FILE), 'utf8')).replace('"h1:', '"h1:OtherPlatform=",\n    "h1:')
        await laptop.write({ 'main.tf': ANY_WIDGET + call('~> 1.0'), [LOCK_FILE]: lock }, cwd)
        const { code, stderr } = await compare(cwd, ['-upgrade'], { read: () => [] })
        expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringContaining('running init again') })
      },
    )

    test('sends no extra request to the backend, and installs providers that only the state needs', async () => {
      const cwd = await initialize(BACKEND, `${address}/old`)
      await laptop.write({ 'main.tf': BACKEND + ANY_WIDGET }, cwd)
      const { summary, observed } = await compare(cwd, ['-reconfigure', `${address}/new`])
      expect(summary).toMatch(/1 provider prepared .* Not prepared: \S+gadget/)
      expect(observed.files[LOCK_FILE]).toContain('acme/gadget')
    })

    test('keeps the lock entry of a provider that only the state needs', async () => {
      const module = formatModuleCalls({ net: { source: `${REGISTRY_HOST}/acme/net/aws`, version: '1.0.0' } })
      const cwd = await initialize(BACKEND + module, address)
      await laptop.write({ [LOCK_FILE]: withComment(await readFile(join(cwd, LOCK_FILE), 'utf8')) }, cwd)
      await rm(join(cwd, '.terraform'), { recursive: true })
      expect((await compare(cwd, ['-upgrade', address])).observed.files[LOCK_FILE]).toContain('# A comment.')
    })

    test.runIf(runsAllTests)(
      "completes a lock file that is a read-only hard link, as in Terragrunt's content store",
      async () => {
        const cwd = await initialize(ANY_WIDGET)
        const script = `rm -r .terraform; grep -v h1: ${LOCK_FILE} >stored; chmod 444 stored; ln -f stored ${LOCK_FILE}; "$@"`
        const options = { cwd, wrapper: ['sh', '-ec', script, 'sh'], observe: () => snapshotDirectory(cwd) }
        expect((await world.compare(laptop, init, options)).summary).toMatch(prepared(1))
      },
    )

    test.runIf(runsAllTests)('the trial init leaves no local workspace directory behind', async () => {
      const backend = 'terraform {\n  backend "local" {\n    workspace_dir = "states"\n  }\n}\n'
      const cwd = await laptop.project({ 'main.tf': backend + ANY_WIDGET, 'states/blue/.keep': '' })
      const run = await compare(cwd, [], { env: { TF_WORKSPACE: 'blue' } })
      expect(run).toMatchObject({ code: 0, summary: expect.stringMatching(prepared(1)) })
    })

    test.runIf(runsAllTests)('does not create a misspelled workspace beside the existing ones', async () => {
      const main = `terraform {\n  backend "local" {}\n}\n${ANY_WIDGET}`
      const cwd = await laptop.project({ 'main.tf': main, 'terraform.tfstate.d/blue/.keep': '' })
      const options = { cwd, env: { TF_WORKSPACE: 'bleu' }, observe: () => readdir(join(cwd, 'terraform.tfstate.d')) }
      expect(await world.compare(laptop, [...init, '-input=false'], options)).toMatchObject({ code: 1 })
    })

    test
      .runIf(client.product === 'OpenTofu')
      .each([
        `"$@" -var-file=<(echo 'net="2.0.0"')`,
        `echo 'net="2.0.0"' > values; "$@" -var-file /dev/stdin < values`,
        `mkfifo a.auto.tfvars; echo 'net="2.0.0"' > a.auto.tfvars & "$@"; rm a.auto.tfvars`,
      ])('the trial init does not consume a piped variable file: %s', async (script) => {
      const call = `variable "net" {\n  default = "1.1.0"\n}\n${WITH_MODULE.replace('"2.0.0"', 'var.net')}`
      const cwd = await laptop.project({ 'main.tf': call })
      const observe = () => readFile(join(cwd, LOCK_FILE), 'utf8')
      const { observed } = await world.compare(laptop, init, { cwd, wrapper: ['bash', '-ec', script, 'bash'], observe })
      expect(observed).toContain('acme/gadget')
    })

    test('prints only JSON with -json, including the module download messages', async () => {
      const read = ({ stdout }: LaptopRunResult) =>
        stdout
          .trimEnd()
          .split('\n')
          .map((line): string => JSON.parse(line)['@message'])
          .filter((message) => message.startsWith('Downloading'))
      const { observed } = await compare(await laptop.project({ 'main.tf': WITH_MODULE }), ['-json'], { read })
      expect(observed.output).toHaveLength(1)
    })
  })
})
