import { readFile, rm } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { expect } from 'vitest'
import { type LaptopRunResult, LOCK_FILE, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import type { TestMirror } from '../fixtures/mirror-fixture.ts'
import { requestModuleDownload } from '../fixtures/module-client.ts'

export const PROGRAM_VERSIONS = { terraform: '1.11.4', tofu: '1.11.5', terragrunt: '1.0.6' }
/** One from HashiCorp, one that its own publisher signs, and one whose key has expired in the registry's copy. */
export const PROVIDER_VERSIONS = {
  'hashicorp/null': '3.2.3',
  'integrations/github': '6.4.0',
  'opensearch-project/opensearch': '2.3.1',
}
/** Neither requires a provider. */
export const MODULE_VERSIONS = { 'cloudposse/label/null': '0.25.0', 'hashicorp/subnets/cidr': '1.0.0' }

export const REGISTRY_BY_CLIENT = { terraform: 'registry.terraform.io', tofu: 'registry.opentofu.org' }
/** Holds back dated versions of the last ten years. The exception shows that nothing else hides the modules. */
export const AGE_POLICY = { minimumAge: '3650d', minimumAgeFor: { '*/hashicorp/subnets/cidr': '1d' } }

const PROVIDERS_HCL = Object.entries(PROVIDER_VERSIONS)
  .map(([source, version]) => `    ${source.split('/')[1]} = { source = "${source}", version = "${version}" }\n`)
  .join('')
const MODULES_HCL = `module "label" {
  source  = "cloudposse/label/null"
  version = "${MODULE_VERSIONS['cloudposse/label/null']}"
}
module "subnets" {
  source          = "hashicorp/subnets/cidr"
  version         = "${MODULE_VERSIONS['hashicorp/subnets/cidr']}"
  base_cidr_block = "10.0.0.0/8"
  networks        = []
}
`

type ClientName = keyof typeof REGISTRY_BY_CLIENT

/** Runs the same steps with known versions of the programs, and with the latest ones, which no other test meets. */
export async function expectInstallsThroughMirror(
  mirror: TestMirror,
  client: ClientName,
  variables: Readonly<Record<string, string>> = {},
): Promise<void> {
  for (const release of ['known', 'latest'] as const) await expectInstalls(mirror, client, release, variables)
}

/**
 * Installs Terragrunt and a client from the mirror. That client then installs the providers with `network_mirror`, and
 * the providers and modules with `exec`. Its machine reaches only loopback, so nothing can bypass the mirror.
 */
async function expectInstalls(
  mirror: TestMirror,
  client: ClientName,
  release: 'known' | 'latest',
  variables: Readonly<Record<string, string>>,
): Promise<void> {
  await using laptop = await TestLaptop.create()
  await laptop.useMirror(mirror)
  const bin = join(laptop.home, 'bin')
  Object.assign(laptop.env, variables, { PATH: bin + delimiter + laptop.env.PATH })

  for (const program of [client, 'terragrunt'] as const) {
    const version = release === 'known' ? PROGRAM_VERSIONS[program] : release
    await expectSuccess(laptop.terramirror(['install', `${program}@${version}`, '--dir', bin]))
    const printed = await expectSuccess(waitForProcessResult(laptop.start([join(bin, program), '--version'])))
    expect(printed).toMatch(release === 'known' ? version : /\d+\.\d+\.\d+/)
  }

  const cwd = await laptop.project({
    'providers.tf': `terraform {\n  required_providers {\n${PROVIDERS_HCL}  }\n}\n`,
    'mirror.tfrc': `provider_installation {\n  network_mirror { url = "${mirror.baseUrl}" }\n}\n`,
  })
  const env = { TF_CLI_CONFIG_FILE: join(cwd, 'mirror.tfrc'), SSL_CERT_FILE: laptop.env.TERRAMIRROR_CA_FILE }
  await expectSuccess(waitForProcessResult(laptop.start([client, 'init'], { cwd, env })))
  const lockFile = await readFile(join(cwd, LOCK_FILE), 'utf8')
  for (const source of Object.keys(PROVIDER_VERSIONS)) expect(lockFile).toContain(source)

  await rm(join(cwd, '.terraform'), { recursive: true })
  await laptop.write({ 'modules.tf': MODULES_HCL }, cwd)
  await expectSuccess(laptop.exec([client, 'init'], { cwd }))
  const manifest = await readFile(join(cwd, '.terraform/modules/modules.json'), 'utf8')
  for (const source of Object.keys(MODULE_VERSIONS)) expect(manifest).toContain(source)

  /** Returns standard output. */
  async function expectSuccess(running: Promise<LaptopRunResult>): Promise<string> {
    const { code, stdout, stderr } = await running
    expect(code, `With the ${release} ${client}:\n${stdout}${stderr}\nThe mirror's log:\n${mirror.logText}`).toBe(0)
    return stdout
  }
}

/** For a mirror with `AGE_POLICY`. Uses modules, because a provider without a date is dated by its signature. */
export async function expectReleaseDates(mirror: TestMirror, client: ClientName): Promise<void> {
  const isServed: Record<string, boolean> = {}
  for (const [module, version] of Object.entries(MODULE_VERSIONS)) {
    const { status } = await requestModuleDownload(mirror, `${REGISTRY_BY_CLIENT[client]}/${module}`, version)
    expect([200, 204, 404], mirror.logText).toContain(status)
    isServed[module] = status !== 404
  }
  // OpenTofu's registry does not know when a version from before April 2026 was released, so nothing holds it back.
  const isUndated = client === 'tofu'
  expect(isServed, mirror.logText).toEqual({ 'cloudposse/label/null': isUndated, 'hashicorp/subnets/cidr': true })
}
