import { execFileSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { globSync } from 'node:fs'
import { chmod, readFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import semver from 'semver'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from '../../clients.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { PROGRAM } from '../../programs.ts'
import { formatRequiredProviders, type LaptopRunOptions, LOCK_FILE, type TestLaptop } from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'

const [TERRAFORM, TOFU] = ['registry.terraform.io', 'registry.opentofu.org']
const TOKEN = 'for-the-origin'
const ARCHIVE = 'the real archive\n'
const INIT = ['terragrunt', 'init']
const RUN_ALL = ['terragrunt', 'run', '--all', 'init']
const unit = (source = 'tfr:///acme/net/aws?version=1.0.0') => `terraform {\n  source = "${source}"\n}\n`
const PLAIN = { 'terragrunt.hcl': unit() }
const LIVE = {
  'root.hcl': 'terraform_binary = "terraform"\n',
  'live/a/terragrunt.hcl': `include {\n  path = find_in_parent_folders("root.hcl")\n}\n${unit('tfr:///acme/net/aws//inner?version=1.0.0')}`,
}

const [terragrunt] = findPrograms('terragrunt')

/** The build of conda-forge prints `latest`, so only its package has the version. */
function findTerragruntVersion(program: string): string {
  const printed = execFileSync(program, ['--version'], { encoding: 'utf8' })
  const packages = globSync('terragrunt-*.json', { cwd: join(program, '../../conda-meta') })
  return semver.coerce(`${printed} ${packages}`)?.version ?? expect.unreachable(`no version in ${printed}`)
}

describe.runIf(hasPrograms('terraform', 'tofu', 'terragrunt', 'git', 'git-lfs'))('tfr:// sources under exec', () => {
  let world: ExecComparisonFixture
  let laptop: TestLaptop
  let installedVersion: string

  beforeAll(async () => {
    const config = {
      origins: { [REGISTRY_HOST]: { token: TOKEN } },
      policy: { modules: { exclude: [`${TOFU}/acme/banned/*`] } },
      archives: { keepLfsPointers: [`${TOFU}/acme/large/aws`] },
    }
    world = await ExecComparisonFixture.open(config, {
      hosts: [REGISTRY_HOST, TERRAFORM, TOFU],
      tokens: { [REGISTRY_HOST]: TOKEN },
    })
    const { stage } = world
    const publish = (module: string, location: string) =>
      stage.origin.publishModule({ module, version: '1.0.0', location })
    for (const host of [REGISTRY_HOST, TERRAFORM, TOFU]) {
      await stage.publish(host, { 'main.tf': `# ${host}`, 'inner/main.tf': '# inner' })
      for (const name of ['net', 'banned'])
        publish(`${host}/acme/${name}/aws`, `git::https://${host}/git/acme/${host}.git?ref=v1.0.0`)
    }
    publish(`${REGISTRY_HOST}/acme/local/aws`, `git::file://${(await stage.publish('local')).path}`)
    const { path } = await stage.publish('large', {
      'main.tf': '',
      '.gitattributes': '*.png filter=lfs -text\n',
      'diagram.png': `version https://git-lfs.github.com/spec/v1\noid sha256:${hash('sha256', ARCHIVE)}\nsize ${ARCHIVE.length}\n`,
    })
    stage.origin.serveGit('acme/large', { path, lfsObject: ARCHIVE })
    publish(`${TOFU}/acme/large/aws`, `git::https://${TOFU}/git/acme/large.git?ref=v1.0.0`)
    await stage.origin.publish({ provider: `${TOFU}/acme/widget`, version: '1.0.0', platforms: [CURRENT_PLATFORM] })

    laptop = await world.addUser()
    const programs = ['terragrunt', 'tofu', 'terraform'].map((name) => dirname(findPrograms(name)[0] ?? ''))
    Object.assign(laptop.env, { PATH: [...programs, laptop.env.PATH].join(delimiter), TG_NON_INTERACTIVE: 'true' })
    installedVersion = findTerragruntVersion(terragrunt ?? '')
  })
  afterAll(async () => {
    await laptop?.[Symbol.asyncDispose]()
    await world?.[Symbol.asyncDispose]()
  })

  /** Observes the downloaded files by their paths, so a download directory with another name is a difference. */
  async function compare(command: readonly string[], files: Record<string, string>, env: LaptopRunOptions['env'] = {}) {
    const cwd = await laptop.project(files)
    const observe = async () => {
      const patterns = [`**/.terragrunt-cache/*/*/{**/main.tf,diagram.png,.terragrunt-source-version}`, LOCK_FILE]
      const read = async (file: string) => [file, await readFile(join(cwd, file), 'utf8')] as const
      return Object.fromEntries(await Promise.all(globSync(patterns, { cwd }).map(read)))
    }
    const run = await world.compare(laptop, command, { cwd, env, observe })
    return { ...run, texts: Object.values(run.observed) }
  }

  /** The variables for a Terragrunt that prints this version. */
  async function reportVersion(version: string) {
    const script = `#!/bin/sh\n[ "$1" = --version ] || exec '${terragrunt}' "$@"\necho 'terragrunt version ${version}'\n`
    const directory = await laptop.project({ terragrunt: script })
    await chmod(join(directory, 'terragrunt'), 0o755)
    return { PATH: `${directory}${delimiter}${laptop.env.PATH}` }
  }

  function expectModuleThroughMirror(run: Awaited<ReturnType<typeof compare>>, registry: string): void {
    expect(run).toMatchObject({ code: 0, directConnections: 0, texts: expect.arrayContaining([`# ${registry}`]) })
    expect(run.summary).toMatch(/^(?:1 cache hit, 0 downloads|0 cache hits, 1 download) through \S+$/)
  }

  test.each<[string, string, readonly string[], Record<string, string>]>([
    ['OpenTofu, which Terragrunt prefers', TOFU, INIT, PLAIN],
    ['--tf-path', TERRAFORM, ['terragrunt', 'run', '--tf-path', 'terraform', '--', 'init'], PLAIN],
    ['a TG_TF_PATH that the command sets', TERRAFORM, ['sh', '-c', 'TG_TF_PATH=terraform terragrunt init'], PLAIN],
    ['an included terraform_binary', TERRAFORM, [...INIT, '--working-dir=live/a'], LIVE],
    [
      'a --feature that sets terraform_binary',
      TERRAFORM,
      [...INIT, '--feature', 'client=terraform'],
      {
        'terragrunt.hcl': `feature "client" {\n  default = "tofu"\n}\nterraform_binary = feature.client.value\n${unit()}`,
      },
    ],
    [
      'a script named terraform that runs OpenTofu',
      TOFU,
      ['sh', '-c', 'chmod +x bin/terraform; terragrunt init --tf-path "$PWD/bin/terraform"'],
      { ...PLAIN, 'bin/terraform': '#!/bin/sh\nexec tofu "$@"\n' },
    ],
    ['a nested exec', TOFU, [...PROGRAM, 'exec', '--', 'env', ...INIT], PLAIN],
  ])('a tfr:/// module comes through the mirror from the default registry of %s', async (_, registry, command, files) =>
    expectModuleThroughMirror(await compare(command, files), registry),
  )

  test.each([
    {
      name: 'run --all with terraform_binary',
      command: RUN_ALL,
      files: LIVE,
      since: '1.2.3',
      before: TOFU,
      after: TERRAFORM,
    },
    {
      name: 'TG_FILTER with terraform_binary',
      command: ['env', 'TG_FILTER=./live/a', ...INIT],
      files: LIVE,
      since: '1.2.3',
      before: TOFU,
      after: TERRAFORM,
    },
    {
      name: 'run --all with a plugin cache',
      command: ['env', 'TF_PLUGIN_CACHE_DIR=/tmp', ...RUN_ALL],
      files: PLAIN,
      since: '1.2.0',
      before: TERRAFORM,
      after: TOFU,
    },
  ])(
    'a tfr:/// module comes from the registry that this version of Terragrunt uses for $name',
    async ({ command, files, since, before, after }) => {
      const run = await compare(command, files, await reportVersion(installedVersion))
      expectModuleThroughMirror(run, semver.gte(installedVersion, since) ? after : before)
    },
  )

  test('tfr:/// sources bypass the mirror and are reported if an unknown version decides their registry', async () => {
    expect(await compare(RUN_ALL, LIVE, await reportVersion('latest'))).toMatchObject({
      code: 0,
      summary: expect.stringMatching(/tfr:\/\/\/ \(exec cannot tell .* reports no version/),
    })
  })

  test('tfr:/// modules appear in --record, and the policy applies to them', async () => {
    const cwd = await laptop.project(PLAIN)
    await laptop.exec(INIT, { cwd, flags: ['--record', 'used.txt'], env: { https_proxy: 'http://127.0.0.1:1' } })
    expect(await readFile(join(cwd, 'used.txt'), 'utf8')).toContain(`module ${TOFU}/acme/net/aws 1.0.0\n`)
    const banned = await laptop.project({ 'terragrunt.hcl': unit('tfr:///acme/banned/aws?version=1.0.0') })
    expect(await laptop.exec(INIT, { cwd: banned })).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/^terramirror: .*_NOT_FOUND, request/m),
    })
  })

  const OWN_REGISTRY = { TG_TF_DEFAULT_REGISTRY_HOST: REGISTRY_HOST }
  test.each([
    ['TG_TF_REGISTRY_TOKEN', { TG_TF_REGISTRY_TOKEN: TOKEN }],
    ['a credentials block', { TF_CLI_CONFIG_FILE: 'own.tfrc', TG_TF_REGISTRY_TOKEN: 'for-another-registry' }],
  ])("a tfr:/// module that the mirror cannot fetch comes from the user's registry, using %s", async (_, env) => {
    const files = {
      'terragrunt.hcl': unit('tfr:///acme/local/aws?version=1.0.0'),
      'own.tfrc': `credentials "${REGISTRY_HOST}" {\n  token = "${TOKEN}"\n}\n`,
    }
    expect(await compare(INIT, files, { ...OWN_REGISTRY, ...env })).toMatchObject({
      code: 0,
      summary: expect.stringContaining(
        `${REGISTRY_HOST}/acme/local/aws (the mirror failed with MODULE_SOURCE_REFUSED)`,
      ),
    })
  })

  test.each([
    ['v1.2.4', '.tofurc', '.terraformrc'],
    ['v1.0.6', '.terraformrc', '.tofurc'],
  ])('with Terragrunt %s and OpenTofu, the token in %s wins over that in %s', async (version, used, ignored) => {
    const block = (token: string) => `credentials "${REGISTRY_HOST}" {\n  token = "${token}"\n}\n`
    const HOME = await laptop.project({ [used]: block(TOKEN), [ignored]: block('expired') })
    const cwd = await laptop.project({ 'terragrunt.hcl': unit('tfr:///acme/local/aws?version=1.0.0') })
    const env = { ...OWN_REGISTRY, ...(await reportVersion(version)), HOME }
    const { code, stderr } = await laptop.exec(['env', ...INIT], { cwd, env })
    expect(code, stderr).toBe(0)
  })

  test("the built-in mirror fetches a private tfr:/// module with the user's token", async () => {
    await laptop.configureBuiltIn(world.stage.origin)
    const env = { ...OWN_REGISTRY, TERRAMIRROR_URL: '', [`TF_TOKEN_${REGISTRY_HOST.replaceAll('.', '_')}`]: TOKEN }
    const { code, summary } = await compare(INIT, PLAIN, env)
    expect({ code, summary }).toEqual({ code: 0, summary: '0 cache hits, 1 download through the built-in mirror' })
  })

  test("no token from Terragrunt's provider cache reaches an origin", async () => {
    const { origin } = world.stage
    await laptop.configureBuiltIn(origin)
    const cwd = await laptop.project({ 'terragrunt.hcl': '', 'main.tf': formatRequiredProviders({ other: '1.0.0' }) })
    const env = {
      ...OWN_REGISTRY,
      TERRAMIRROR_URL: '',
      TG_PROVIDER_CACHE: '1',
      TG_PROVIDER_CACHE_REGISTRY_NAMES: REGISTRY_HOST,
    }
    await laptop.exec(INIT, { cwd, env })
    const requests = origin.requests.filter(({ url }) => url.includes('/acme/other/'))
    expect(new Set(requests.map(({ headers }) => headers.authorization))).toEqual(new Set([undefined]))
  })

  test.each([
    ['SSL_CERT_FILE', {}],
    ['SSL_CERT_DIR', { SSL_CERT_FILE: undefined, SSL_CERT_DIR: '../home' }],
  ])('a tfr://HOST/ source keeps its token and the CA in %s, and is reported as a bypass', async (_, env) => {
    const files = { 'terragrunt.hcl': unit(`tfr://${REGISTRY_HOST}/acme/net/aws?version=1.0.0`) }
    expect(await compare(INIT, files, { ...env, TG_TF_REGISTRY_TOKEN: TOKEN })).toMatchObject({
      code: 0,
      summary: expect.stringContaining(`Bypassed the mirror: any download from tfr://${REGISTRY_HOST}/`),
    })
  })

  test('tfr:/// sources bypass the mirror and are reported if run_cmd chooses the client', async () => {
    const files = { 'terragrunt.hcl': `terraform_binary = run_cmd("echo", "terraform")\n${unit()}` }
    expect(await compare(INIT, files)).toMatchObject({
      texts: expect.arrayContaining([`# ${TERRAFORM}`]),
      summary: expect.stringContaining('tfr:/// (exec cannot tell which client'),
    })
  })

  test.each<[string, readonly string[], Record<string, string>, string]>([
    [
      '--config',
      [...INIT, '--config', 'other.hcl'],
      { 'other.hcl': `terraform_binary = "terraform"\n${unit()}` },
      'exec cannot tell',
    ],
    ['a token for 127.0.0.1', ['env', 'TF_TOKEN_127_0_0_1=mine', ...INIT], PLAIN, 'TF_TOKEN_127_0_0_1 is set'],
    [
      'a unit that reads the variable',
      INIT,
      { 'terragrunt.hcl': `inputs = { host = get_env("TG_TF_DEFAULT_REGISTRY_HOST", "") }\n${unit()}` },
      'a unit reads',
    ],
  ])('tfr:/// sources bypass the mirror and are reported with %s', async (_, command, files, reason) => {
    expect(await compare(command, files)).toMatchObject({
      code: 0,
      summary: expect.stringContaining(`tfr:/// (${reason}`),
    })
  })

  test('tfr:/// sources use the mirror with the provider cache, unless the lock file would change', async () => {
    const env = { TG_PROVIDER_CACHE: '1' }
    expect(await compare(INIT, PLAIN, env)).toMatchObject({ code: 0, summary: expect.not.stringMatching(/ypassed/) })
    const versions =
      'terraform {\n  required_providers {\n    w = { source = "acme/widget", version = "~> 1.0" }\n  }\n}\n'
    const { observed, summary } = await compare(INIT, { ...PLAIN, 'versions.tf': versions }, env)
    expect(observed[LOCK_FILE]).toContain('"~> 1.0')
    expect(summary).toContain('tfr:/// (the provider cache would lock other constraints')
  })

  test('a client without a shim gets registry modules through the provider cache', async () => {
    const cwd = await laptop.project({
      'terragrunt.hcl': '',
      'main.tf': 'module "m" { source = "acme/net/aws//inner" }',
    })
    const env = { TG_PROVIDER_CACHE: '1', TG_TF_PATH: findPrograms('tofu')[0] }
    expect(await laptop.exec(INIT, { cwd, env })).toMatchObject({
      code: 0,
      summary: expect.not.stringMatching(/ypassed/),
    })
  })

  test('an exec in a Terragrunt hook inherits the registry, and uses the mirror', async () => {
    const command = JSON.stringify([...PROGRAM, 'exec', '--', ...INIT, '--working-dir', 'inner'])
    const hook = `terraform {\n  before_hook "inner" {\n    commands = ["init"]\n    execute = ${command}\n  }\n}\n`
    const cwd = await laptop.project({ 'terragrunt.hcl': hook, 'main.tf': '', 'inner/terragrunt.hcl': unit() })
    const { code, stderr } = await laptop.exec(INIT, { cwd })
    expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringContaining('Bypassed') })
    expect(stderr).toMatch(/1 cache hit|1 download/)
  })

  test('a tfr:/// module gets its Git LFS files', async () => {
    const script = 'export GIT_CONFIG_GLOBAL=$PWD/config; git lfs install --skip-repo; terragrunt init'
    const files = { 'terragrunt.hcl': unit('tfr:///acme/large/aws?version=1.0.0') }
    expect((await compare(['sh', '-ec', script], files)).texts).toContain(ARCHIVE)
  })

  test('only Terragrunt, even behind a version manager, gets the loopback registry and its token', async () => {
    const cwd = await laptop.project({
      'manager/terragrunt': `#!/bin/sh\nPATH=$(echo "$PATH" | sed "s|$PWD/manager:|$PWD/real:|") exec terragrunt\n`,
      'real/terragrunt': `#!/bin/sh\ncurl -s --noproxy '*' -w '%{http_code}' "https://$TG_TF_DEFAULT_REGISTRY_HOST/.well-known/terraform.json"\n`,
    })
    for (const name of ['manager', 'real']) await chmod(join(cwd, name, 'terragrunt'), 0o755)
    const env = { PATH: `${cwd}/manager:${laptop.env.PATH}` }
    const script = 'printenv TG_TF_DEFAULT_REGISTRY_HOST TF_TOKEN_127_0_0_1 SSL_CERT_DIR; terragrunt'
    expect((await laptop.exec(['sh', '-c', script], { cwd, env })).stdout).toBe('403')
  })
})
