import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Client, sampleClients } from '../../clients.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { PUBLIC_HOSTS, PublicSites } from '../../fixtures/public-sites.ts'
import { readHeaderSets } from '../../fixtures/recorded-headers.ts'
import {
  createWorkspace,
  formatHostBlock,
  type TerraformWorkspaceOptions,
  terraformAvailable,
} from '../../fixtures/terraform-cli.ts'
import { hasSharedData } from '../../shared-data.ts'

const REGISTRY = PUBLIC_HOSTS.terraform
const isReady = terraformAvailable() !== undefined && hasSharedData('vectors')
const clients = sampleClients()

/** The clients take turns. `npm run test:large` runs each set with all of them. */
const CASES = [...(isReady ? readHeaderSets() : [])].flatMap(([id, headers], turn) =>
  clients
    .filter((_, index) => process.env.HEAVY !== undefined || index === turn % clients.length)
    .map((client) => ({ id, headers, client })),
)

async function install({ program }: Client, options: Omit<TerraformWorkspaceOptions, 'providers'>) {
  const providers = { widget: { source: `${REGISTRY}/acme/widget` } }
  await using workspace = await createWorkspace({ ...options, providers, program })
  const calls = formatModuleCalls({ net: { source: `${REGISTRY}/acme/net/aws`, version: '1.0.0' } })
  await writeFile(join(workspace.dir, 'modules.tf'), calls)
  const { code, output } = await workspace.run(['init'])
  expect(code, output).toBe(0)
  const module = await readFile(join(workspace.dir, '.terraform/modules/net/main.tf'), 'utf8')
  return { module, lockFile: await workspace.lockFile() }
}

describe.runIf(isReady)('with recorded headers on every response of an init', () => {
  let sites: PublicSites
  beforeAll(async () => {
    sites = await PublicSites.start()
    await sites.publishProvider('acme/widget', '1.0.0')
    // An archive, because git itself accepts only its own media types.
    publishModuleFiles(sites.origin, 'acme/net/aws', '1.0.0', { 'main.tf': '# net\n' })
  })
  afterAll(() => sites[Symbol.asyncDispose]())

  test.each(CASES)('$client.name installs the same through the mirror: $id', async ({ headers, client }) => {
    sites.headersFor = () => headers
    const env = { HTTPS_PROXY: sites.proxyUrl }
    const atOrigin = await install(client, { cliConfig: '', caPem: sites.origin.caPem, env })

    await using mirror = await startMirror(sites.mirrorOptions())
    const cliConfig = formatHostBlock(REGISTRY, {
      'providers.v1': `${mirror.url}v1/providers/${REGISTRY}/`,
      'modules.v1': `${mirror.url}v1/modules/${REGISTRY}/`,
    })
    expect(await install(client, { cliConfig, caPem: mirror.caPem, env })).toEqual(atOrigin)
  })
})
