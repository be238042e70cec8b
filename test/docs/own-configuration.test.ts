import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { formatCliConfigShellSetup } from '../../src/terraform/protocol/client-configuration.ts'
import { findPrograms } from '../clients.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { bufferBody } from '../fixtures/origin/reply.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { formatHostBlock } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { extractCodeBlocks } from '../server/ui/page-text.ts'
import { listVisibleCommands, loadCliWithAllCommands, readCommandHelp } from './commands-page.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

const ROOT = join(import.meta.dirname, '../..')
const [PUBLIC, PRIVATE] = ['registry.terraform.io', 'private.example.test']
const PROVIDER = `terraform {\n  required_providers {\n    null = { source = "${PUBLIC}/hashicorp/null" }\n  }\n}\n`
const MODULE = `module "vpc" {\n  source = "${PRIVATE}/acme/vpc/aws"\n}\n`

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let registry: TestOrigin
let mirror: Awaited<ReturnType<typeof spawnMirror>>
/** Everything that shows examples, by name. */
const texts = new Map<string, string>()

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [PUBLIC] }))
  for (const version of ['1.0.0', '1.1.0']) await origin.publish({ provider: 'hashicorp/null', version })
  registry = opened.use(await startOrigin({ hosts: [PRIVATE], tokens: { [PRIVATE]: 'mine' } }))
  const body = bufferBody(Buffer.from(zipSync({ 'main.tf': Buffer.from('# vpc\n') })))
  registry.page(PRIVATE, '/vpc.zip', { status: 200, headers: {}, body })
  registry.publishModule({ module: 'acme/vpc/aws', version: '1.0.0', location: `/at/${PRIVATE}/vpc.zip` })
  mirror = opened.use(
    await spawnMirror({ origin, config: { policy: { versions: { '*/hashicorp/null': '!= 1.1.0' } } } }),
  )

  for (const page of globSync(['README.md', 'docs/*.md', 'packaging/files/*.md'], { cwd: ROOT }))
    texts.set(page, readFileSync(join(ROOT, page), 'utf8'))
  const help = listVisibleCommands(await loadCliWithAllCommands()).map(readCommandHelp)
  texts.set('help', help.flatMap(({ notes, examples }) => [...notes, ...examples]).join('\n'))
  const blocks = extractCodeBlocks((await mirror.request('/')).body.toString())
  texts.set('setup page', blocks.map(({ caption, code }) => `${caption}\n${code}`).join('\n'))
  texts.set('startup text', mirror.stdout)
})
afterAll(() => opened.disposeAsync())

function findAll(pattern: RegExp): string[] {
  return [...texts].flatMap(([name, text]) => (text.match(pattern) ?? []).map((match) => `${name}: ${match}`))
}

test.for([
  // A sidecar's runner has no configuration other than cli.tfrc, and the example project needs none of the user's.
  [
    'hides the CLI configuration',
    /(?:TF_CLI_CONFIG_FILE|TERRAFORM_CONFIG)(?:=|: |, value)(?!.*\/cli\.tfrc|.* -chdir=example ).*/g,
  ],
  ['overwrites a file of the user', /(?:(?<!>)>|\btee|[Ss]ave .* as|·) *\S*(?:terraformrc|tofurc|\.tfrc\.json)/g],
  ["hides OpenTofu's XDG directory", /mkdir .*\.terraform\.d/g],
  ['replaces the trusted CAs', /(?:export|-e) SSL_CERT_FILE=.*/g],
  ["runs someone else's npm package", /npx terramirror/g],
  ['leaves it to Terragrunt to add a direct block', /^provider_installation \{\n(?: (?! direct ).*\n)*\}/gm],
] as const)('no example in the manual, the help, the setup page or the startup text %s', ([, pattern]) => {
  expect(findAll(pattern)).toEqual([])
})

/** A user who trusts the mirror's CA, reaches both registries, and has logged in to the private one. */
async function createUser(settings: string, directory: string) {
  const home = await mkdtemp(join(mirror.directory, "a user's home"))
  const env = {
    XDG_CONFIG_HOME: join(home, '.config'),
    HTTPS_PROXY: 'http://127.0.0.1:9',
    TF_CLI_ARGS_init: '-no-color',
  }
  const user = await SimulatedUserMachine.create(home, { ...env, SSL_CERT_DIR: join(home, 'certs') })
  await user.write(settings, formatHostBlock(PUBLIC, origin.services()) + formatHostBlock(PRIVATE, registry.services()))
  await user.write(
    `${directory}/credentials.tfrc.json`,
    JSON.stringify({ credentials: { [PRIVATE]: { token: 'mine' } } }),
  )
  await user.write('certs/own.pem', origin.caPem)
  await user.write('certs/mirror.pem', mirror.caPem ?? '')
  await user.write('main.tf', PROVIDER + MODULE)
  return user
}

function readMirrorBlock(): string {
  const [block = ''] = readDocsCodeBlocks('../README.md', 'hcl')
  return block.replace('https://localhost:8443/', mirror.url)
}

function addBlockTo(file: string): string {
  return `cat >> ${file} <<'END'\n${readMirrorBlock()}END\n`
}

function saveBlockAsInCiJob(): string {
  return `${formatCliConfigShellSetup(readMirrorBlock()).join('\n')}\n`
}

function init(program: string): string {
  return `'${findPrograms(program)[0]}' init`
}

describe.runIf(hasPrograms('terraform', 'tofu', 'terragrunt'))('with the real clients', () => {
  describe.each([
    ['terraform', '.terraformrc', '.terraform.d'],
    ['tofu', '.terraformrc', '.config/opentofu'],
    ['tofu', '.tofurc', '.terraform.d'],
    ['tofu', '.config/opentofu/tofurc', '.config/opentofu'],
  ])('a user of %s with ~/%s', (client, settings, directory) => {
    test("gets the mirror by adding the README's block there, keeps settings and tokens, and can run exec", async () => {
      const user = await createUser(settings, directory)
      expect(await user.run(addBlockTo(settings) + init(client))).toMatch(/- vpc in .*null v1\.0\.0/s)
      const exec = `terramirror exec --mirror ${mirror.url} --ca-file certs/mirror.pem -- ${init(client)}`
      expect(await user.run(`rm -r .terraform\n${exec}`)).toContain('1 provider prepared')
    })

    test('gets the mirror from the script for CI jobs, and keeps settings and tokens', async () => {
      const user = await createUser(settings, directory)
      expect(await user.run(saveBlockAsInCiJob() + init(client))).toMatch(/- vpc in .*null v1\.0\.0/s)
      expect(existsSync(join(user.home, '.terraform.d'))).toBe(directory === '.terraform.d')
    })
  })

  test.each(['terraform', 'tofu'])("a ban holds under Terragrunt's provider cache with %s", async (client) => {
    const user = await createUser('.terraformrc', '.terraform.d')
    await user.write('terragrunt.hcl', '')
    await user.write('main.tf', PROVIDER)
    const env = {
      TG_PROVIDER_CACHE: '1',
      TG_PROVIDER_CACHE_REGISTRY_NAMES: PUBLIC,
      TG_TF_PATH: findPrograms(client)[0] ?? '',
    }
    expect(await user.run(addBlockTo('.terraformrc') + init('terragrunt'), env)).toContain('null v1.0.0')
  })

  test("docs/ci.md keeps a runner's own SSL_CERT_FILE", async () => {
    const user = await createUser('.terraformrc', '.terraform.d')
    await user.write('ci/ca.pem', mirror.caPem ?? '')
    const [trust] = readDocsCodeBlocks('ci.md', 'sh', 'Without')
    const save = `terramirror client-config --protocol host --base-url ${mirror.url} > ~/.terraform.d/terramirror.tfrc`
    const env = { SSL_CERT_FILE: join(user.home, 'certs/own.pem'), SSL_CERT_DIR: '' }
    expect(await user.run(`${save}\n${trust}${init('terraform')}`, env)).toMatch(/- vpc in .*null v1\.0\.0/s)
  })
})

test.each([
  ['.terraform.d', 'true', '', 'clients accept'],
  ['.config/opentofu', 'true', '', 'clients accept'],
  ['.terraform.d', 'true', '/own.tfrc', 'Unset TF_CLI_CONFIG_FILE'],
  ['.config/opentofu', 'mkdir .terraform.d', '', 'Add its blocks to your CLI configuration'],
  ['.terraform.d', 'echo "provider_installation {}" > .tofurc', '', '.tofurc has a provider_installation block too'],
])(
  'doctor tells whether clients use the file in %s, after `%s` and with the override %j',
  async (directory, change, override, finding) => {
    const user = await createUser('.terraformrc', directory)
    await user.run(saveBlockAsInCiJob() + change)
    const env = { HOME: user.home, XDG_CONFIG_HOME: join(user.home, '.config'), TF_CLI_CONFIG_FILE: override }
    const file = join(user.home, directory, 'terramirror.tfrc')
    expect((await runCommand(['doctor', '--offline', '--client-config', file], env)).stdout).toContain(finding)
  },
)
