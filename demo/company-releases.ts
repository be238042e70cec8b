import { spawnSync } from 'node:child_process'
import { hash, randomBytes } from 'node:crypto'
import { mkdir, utimes, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { zipSync } from 'fflate'
import { TestGitRepository } from '../test/fixtures/git-source-fixture.ts'
import type { TestOrigin } from '../test/fixtures/origin/origin.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../test/fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../test/fixtures/origin/sample-modules.ts'
import { CURRENT_PLATFORM } from '../test/fixtures/terraform-cli.ts'
import { COMPANY_MODULES, COMPANY_PROVIDERS, type CompanyCaller, GIT_HOST, IN_HOUSE_HOST } from './company.ts'

export const COMPANY_PLATFORMS = [...new Set(['linux_amd64', 'darwin_arm64', CURRENT_PLATFORM])]

export const getCallerPlatform = ({ isLaptop }: CompanyCaller): string => (isLaptop ? 'darwin_arm64' : 'linux_amd64')
export const daysAgo = (days: number): Date => new Date(Date.now() - days * 86_400_000)

/** Where and what to publish. */
export interface DemoPublishOptions {
  readonly origin: TestOrigin
  readonly inHouseDir: string
  readonly callers: readonly CompanyCaller[]
  /** The factor for the sizes of providers. */
  readonly scale: number
  readonly signal: AbortSignal | undefined
}

/**
 * Publishes all versions of the providers that the callers use. To save time, only the archives that they download have
 * their full size.
 */
export async function publishProviders({
  origin,
  inHouseDir,
  callers,
  scale,
  signal,
}: DemoPublishOptions): Promise<void> {
  const keys: Record<string, OriginSigningKey> = {}
  for (const [provider, { megabytes, ages }] of Object.entries(COMPANY_PROVIDERS)) {
    if (!callers.some(({ uses }) => provider in uses)) continue
    const namespace = provider.split('/').at(-2) ?? ''
    keys[namespace] ??= await createOriginSigningKey({ userId: `${namespace} (demo)` })
    for (const [version, age] of Object.entries(ages)) {
      signal?.throwIfAborted()
      const used = callers.filter(({ uses }) => uses[provider] === version).map(getCallerPlatform)
      const isInHouse = provider.startsWith(IN_HOUSE_HOST)
      const bytes = Math.round(megabytes * 1e6 * scale * (1 - age / 2_000))
      const archiveBytes = (platform: string) => (isInHouse || used.includes(platform) ? bytes : undefined)
      const signed = { key: keys[namespace], signedAt: daysAgo(age) }
      const { packages } = await origin.publish({
        provider,
        version,
        platforms: COMPANY_PLATFORMS,
        archiveBytes,
        ...signed,
      })
      if (isInHouse)
        for (const each of packages)
          await writeBackdated(join(inHouseDir, provider, each.filename), await each.bytes(), age)
    }
  }
}

/** Publishes the module versions that the callers use. */
export async function publishModules({ origin, inHouseDir, callers }: DemoPublishOptions): Promise<void> {
  for (const [module, version] of callers.flatMap(({ uses }) => Object.entries(uses))) {
    if (!(module in COMPANY_MODULES)) continue
    const files = moduleFiles(module, version)
    if (module.startsWith(IN_HOUSE_HOST)) {
      const zip = zipSync(Object.fromEntries(Object.entries(files).map(([name, text]) => [name, Buffer.from(text)])))
      await writeBackdated(join(inHouseDir, module.replace(IN_HOUSE_HOST, 'modules'), `${version}.zip`), zip, 40)
    } else publishModuleFiles(origin, module, version, files)
  }
}

/** Publishes a module in a git repository, and returns its source. Undefined if git is not installed. */
export async function publishRepository(origin: TestOrigin, opened: AsyncDisposableStack): Promise<string | undefined> {
  if (spawnSync('git', ['--version']).status !== 0) return undefined
  const repository = opened.use(await TestGitRepository.create())
  await repository.commit({ 'main.tf': '# The network of the demo.\n' }, { annotated: 'v1.4.0' })
  origin.serveGit('platform/network', { path: repository.path })
  return `git::https://${GIT_HOST}/git/platform/network.git?ref=v1.4.0`
}

async function writeBackdated(path: string, content: Uint8Array, days: number): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, content)
  await utimes(path, daysAgo(days), daysAgo(days))
}

function moduleFiles(module: string, version: string): Record<string, string> {
  const name = module.split('/').at(-2)
  return {
    'padding.txt': randomBytes(20_000 + hash('sha256', module + version, 'buffer').readUInt16BE()).toString('base64'),
    'main.tf': `terraform {
  required_providers {
    aws = { source = "hashicorp/aws", version = ">= 5.0" }
  }
}

variable "name" {
  description = "The prefix for the names of all resources"
  type        = string
}

variable "zones" {
  description = "Availability zones"
  type        = list(string)
  default     = ["a"]
}
`,
    'README.md': `# ${name}

Creates ${COMPANY_MODULES[module]}. This module is made up for the demo.

## Usage

\`\`\`hcl
module "${name}" {
  source  = "${module}"
  version = "${version}"
  name    = "payments"
}
\`\`\`

<!-- BEGIN_TF_DOCS -->
## Inputs

| Name | Description | Type | Default | Required |
|------|-------------|------|---------|:--------:|
| <a name="input_create_database_internet_gateway_route_for_private_subnets"></a> [create\\_database\\_internet\\_gateway\\_route\\_for\\_private\\_subnets](#input\\_create\\_database\\_internet\\_gateway\\_route\\_for\\_private\\_subnets) | Whether to create a route to the internet gateway, so that databases in private subnets can be reached from the office | \`bool\` | \`false\` | no |
| <a name="input_ingress_rules"></a> [ingress\\_rules](#input\\_ingress\\_rules) | Rules for inbound traffic | <pre>map(object({<br/>    cidr_blocks = optional(list(string), ["10.0.0.0/8", "172.16.0.0/12"])<br/>    port        = number<br/>  }))</pre> | \`{}\` | no |
| <a name="input_name"></a> [name](#input\\_name) | The prefix for the names of all resources | \`string\` | n/a | yes |
| <a name="input_zones"></a> [zones](#input\\_zones) | Availability zones | \`list(string)\` | <pre>[<br/>  "a"<br/>]</pre> | no |
<!-- END_TF_DOCS -->
`,
  }
}
