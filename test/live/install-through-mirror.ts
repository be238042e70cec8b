import { readFile, rm } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { expect } from 'vitest'
import { type LaptopRunResult, LOCK_FILE, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import type { TestMirror } from '../fixtures/mirror-fixture.ts'

export const PROGRAM_VERSIONS = { terraform: '1.11.4', tofu: '1.11.5', terragrunt: '1.0.6' }
/** One from HashiCorp, and one that its own publisher signs. */
export const PROVIDER_VERSIONS = { 'hashicorp/null': '3.2.3', 'integrations/github': '6.4.0' }
/** Neither requires a provider. */
export const MODULE_VERSIONS = { 'cloudposse/label/null': '0.25.0', 'hashicorp/subnets/cidr': '1.0.0' }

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

/**
 * Installs Terragrunt and a client from the mirror. That client then installs the providers with `network_mirror`, and
 * the providers and modules with `exec`. Its machine reaches only loopback, so nothing can bypass the mirror.
 */
export async function expectInstallsThroughMirror(
  mirror: TestMirror,
  client: 'terraform' | 'tofu',
  variables: Readonly<Record<string, string>> = {},
): Promise<void> {
  await using laptop = await TestLaptop.create()
  await laptop.useMirror(mirror)
  const bin = join(laptop.home, 'bin')
  Object.assign(laptop.env, variables, { PATH: bin + delimiter + laptop.env.PATH })

  for (const program of [client, 'terragrunt'] as const) {
    const version = PROGRAM_VERSIONS[program]
    await expectSuccess(laptop.terramirror(['install', `${program}@${version}`, '--dir', bin]))
    expect(await expectSuccess(waitForProcessResult(laptop.start([join(bin, program), '--version'])))).toContain(
      version,
    )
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
    expect(code, `${stdout}${stderr}\nThe mirror's log:\n${mirror.logText}`).toBe(0)
    return stdout
  }
}
