import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { redirectCliConfiguration } from '../../src/client/exec/cli-configuration.ts'
import { readUserCliConfiguration } from '../../src/client/exec/user-cli-configuration.ts'
import { withoutTerragruntPluginCache } from '../../src/client/prepare/provider-sources.ts'
import { formatHcl1 } from '../../src/terraform/hcl/cli-config/hcl1-format.ts'
import { parseHcl1 } from '../../src/terraform/hcl/cli-config/hcl1-syntax.ts'

test('HCP Terraform keeps its other services even if its token is not in the CLI configuration', async () => {
  const settings = { url: 'http://127.0.0.1:1/', origins: ['app.terraform.io'] }
  // The result of an earlier discovery, because no test server can stand in for this host.
  const session = { settings, loadResult: async () => '{"tfe.v2": "/api/v2/"}', storeResult: async () => undefined }
  const redirection = { client: 'terraform', session, env: {}, warn: vi.fn() } as const
  expect(formatHcl1(await redirectCliConfiguration([], redirection))).toContain('"tfe.v2" = "/api/v2/"')
})

test.each([
  'provider_installation {\n  network_mirror { url = "https://corp.example.test/" }\n}',
  'host "registry.terraform.io" {\n  services = { "providers.v1" = "https://corp.example.test/" }\n}',
])("only an explicitly chosen mirror replaces the user's own mirror configuration: %j", async (text) => {
  const user = parseHcl1(text).root.items
  const redirect = async (isImplied: boolean) => {
    const settings = { url: 'http://127.0.0.1:1/', origins: ['registry.terraform.io'], isImplied }
    const session = { settings, loadResult: vi.fn(), storeResult: vi.fn() }
    return formatHcl1(await redirectCliConfiguration(user, { client: 'terraform', session, env: {}, warn: vi.fn() }))
  }
  expect(await redirect(true)).toContain(formatHcl1(user))
  expect(await redirect(false)).not.toContain(formatHcl1(user))
})

test('relative paths of OCI credential files become absolute in the copied CLI configuration', async () => {
  await using directory = await mkdtempDisposable(join(tmpdir(), 'cli-configuration-'))
  const file = join(directory.path, 'tofurc')
  await writeFile(file, 'oci_default_credentials {\n  docker_style_config_files = ["auth.json", "/etc/auth.json"]\n}\n')
  const items = await readUserCliConfiguration('tofu', { TF_CLI_CONFIG_FILE: file }, vi.fn())
  expect(formatHcl1(items)).toContain(`["${directory.path}/auth.json", "/etc/auth.json"]`)
})

test.runIf(process.platform === 'linux').each([
  { client: 'tofu', reports: 'OpenTofu v1.14.0-beta1', read: ['legacy', 'last', 'first', 'user'] },
  { client: 'tofu', reports: 'OpenTofu v2.0.0', read: ['legacy', 'last', 'first', 'user'] },
  { client: 'tofu', reports: 'OpenTofu v1.13.14', read: ['legacy'] },
  { client: 'terraform', reports: 'Terraform v1.17.3', read: ['legacy'] },
] as const)('the copied CLI configuration has the files that $reports reads', async ({ client, reports, read }) => {
  await using home = await mkdtempDisposable(join(tmpdir(), 'cli-configuration-'))
  const formatCredentials = (token: string) => `credentials "example.test" { token = "${token}" }\n`
  const files = {
    '.terraform.d/a.tfrc': formatCredentials('legacy'),
    '.config/opentofu/a.tfrc': formatCredentials('user'),
    'first/opentofu/a.tfrc': formatCredentials('first'),
    'last/opentofu/a.tfrc': formatCredentials('last'),
    [`bin/${client}`]: `#!/bin/sh\necho '${reports}'\n`,
  }
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(home.path, name)), { recursive: true })
    await writeFile(join(home.path, name), text, { mode: 0o755 })
  }
  vi.stubEnv('HOME', home.path)
  onTestFinished(() => void vi.unstubAllEnvs())
  const env = { PATH: join(home.path, 'bin'), XDG_CONFIG_DIRS: `${home.path}/first:${home.path}/last` }
  const readTokens = async (...args: [NodeJS.ProcessEnv, string[]?]) =>
    formatHcl1(await readUserCliConfiguration(client, args[0], vi.fn(), args[1])).match(/(?<=token"? = ")\w+/g)
  expect(await readTokens(env)).toEqual(read)
  expect(await readTokens({ ...env, PATH: home.path }, [join(env.PATH, client), 'init'])).toEqual(read)
  expect(await readTokens({ ...env, TF_CLI_CONFIG_FILE: join(home.path, '.terraform.d/a.tfrc') })).toEqual(['legacy'])
})

test("only Terragrunt's automatic plugin cache is disabled, not one with a similar path", () => {
  const env = { TF_PLUGIN_CACHE_DIR: '/repo/.terragrunt-cache/providers' }
  expect(withoutTerragruntPluginCache(env)).toEqual(env)
  expect(withoutTerragruntPluginCache({ TF_PLUGIN_CACHE_DIR: '/home/a/.cache/terragrunt/providers' })).toEqual({})
})
