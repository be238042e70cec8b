import { randomBytes } from 'node:crypto'
import { expect } from 'vitest'
import type { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { type GitTestbed, getGitItemName, runAdminCommand } from '../../fixtures/git-testbed.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { createZipArchive } from '../../fixtures/origin/provider-archive.ts'
import { fileReply } from '../../fixtures/origin/reply.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'
import { CURRENT_PLATFORM } from '../../fixtures/terraform-cli.ts'

/** Incompressible sizes. Fetching a module or repository takes a multiple of its size, which must fit too. */
const ITEM_BYTES = { provider: 1_700_000, repository: 350_000, module: 350_000 }

/** A limit with room for a provider, but for no other item beside it. */
export const SMALL_CACHE = { archives: { maxSize: '2MB' } }

export const LARGE_ITEM_KINDS = ['provider', 'repository', 'module'] as const
export type LargeItemKind = (typeof LARGE_ITEM_KINDS)[number]

/** Version 1.0.0 of an item that takes a noticeable part of a small cache. */
export interface LargeItem {
  /** As the mirror lists it. */
  readonly name: string
  /** Terraform code that requires it. A module's key is its short name. */
  readonly usage: string
  readonly repository?: TestGitRepository
}

/** Publishes `acme/NAME`, with other bytes each time. `code` is the `main.tf` of a module or repository. */
export async function publishLargeItem(
  testbed: GitTestbed,
  kind: LargeItemKind,
  name: string,
  { code = `# ${name}\n`, bytes = ITEM_BYTES[kind] } = {},
): Promise<LargeItem> {
  const { origin } = testbed
  const version = '1.0.0'
  if (kind === 'provider') {
    const source = `${REGISTRY_HOST}/acme/${name}`
    await origin.publish({ provider: `acme/${name}`, version, platforms: [CURRENT_PLATFORM], archiveBytes: bytes })
    const usage = `terraform {\n  required_providers {\n    ${name} = { source = "${source}" }\n  }\n}\n`
    return { name: `${source} ${version} ${CURRENT_PLATFORM}`, usage }
  }
  const data = randomBytes(bytes).toString('base64')
  if (kind === 'repository') {
    const repository = await testbed.publish(name, { 'main.tf': code, data })
    const source = `${getGitItemName(name)}.git?ref=v${version}`
    return { name: getGitItemName(name), usage: formatModuleCalls({ [name]: { source } }), repository }
  }
  const { body, sha256 } = await createZipArchive({ 'main.tf': Buffer.from(code), data: Buffer.from(data) })
  origin.page(REGISTRY_HOST, `/${name}.zip`, fileReply(body, sha256))
  origin.publishModule({ module: `acme/${name}/aws`, version, location: `/${name}.zip` })
  const source = `${REGISTRY_HOST}/acme/${name}/aws`
  return { name: `${source} ${version}`, usage: formatModuleCalls({ [name]: { source, version: '~> 1.0' } }) }
}

/** Runs `warm --strict --pin` on a configuration that uses these items. It must succeed. Returns its notices. */
export async function warmAndPin(mirror: TestMirror, set: string, items: readonly LargeItem[]): Promise<string> {
  await using directory = await TempSourceDirectory.create({ 'main.tf': items.map(({ usage }) => usage).join('') })
  const options = ['--strict', '--pin', set, '--platform', CURRENT_PLATFORM]
  const { code, stdout, stderr } = await runAdminCommand(mirror, 'warm', directory.path, ...options)
  expect(code, stdout + stderr).toBe(0)
  return stderr
}
