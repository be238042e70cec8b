import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { type InProcessTestMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { createWorkspace, type TerraformWorkspaceOptions, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { readDocsCodeBlocks } from './guide.ts'

const HOSTS = ['registry.terraform.io', 'registry.opentofu.org', 'registry.acme.example'] as const
const PROVIDERS = ['hashicorp/null', `${HOSTS[2]}/payments/ledger`, `${HOSTS[2]}/search/index`] as const
const opened = new AsyncDisposableStack()
let mirror: InProcessTestMirror

/** Runs the commands that create tokens, and gives the mirror the configuration with their digests. */
async function configure(commands: string, yaml: string): Promise<string[]> {
  const { origins = HOSTS, ...config } = parse(yaml)
  expect(origins).toEqual(HOSTS)
  const tokens: string[] = []
  for (const line of commands.trim().split('\n')) {
    const { name, token, entry } = JSON.parse((await runCommand([...line.split(' ').slice(1), '--json'])).stdout)
    config.auth.tokens[name].sha256 = entry.sha256
    expect(config.auth.tokens[name]).toEqual(entry)
    tokens.push(token)
  }
  await mirror.reload(config)
  return tokens
}

/** Substitutes the test mirror's address and the token. */
function adapt(text: string, token = ''): string {
  return text
    .replaceAll(/(?<=[/"])mirror\.example\.com:8443/g, new URL(mirror.url).host)
    .replaceAll('YOUR_TOKEN', token)
}

async function installs(source: string, options: Omit<TerraformWorkspaceOptions, 'providers'>): Promise<boolean> {
  const providers = { it: { source } }
  await using workspace = await createWorkspace({ providers, caPem: mirror.caPem, ...options })
  return (await workspace.run(['init'])).code === 0 && (await workspace.installed()).length === 1
}

describe.runIf(terraformAvailable())('the setups in docs/access.md', () => {
  beforeAll(async () => {
    const origin = opened.use(await startOrigin({ hosts: HOSTS }))
    for (const provider of PROVIDERS) await origin.publish({ provider, version: '1.0.0' })
    mirror = opened.use(await startMirror({ origin }))
  })
  afterAll(() => opened.disposeAsync())

  test("each of two teams can install the shared providers and its own, but not the other team's", async () => {
    const [commands = '', yaml = ''] = ['sh', 'yaml'].flatMap((kind) =>
      readDocsCodeBlocks('access.md', kind, 'Static tokens'),
    )
    const client = ['Network mirror', 'Credentials']
      .map((part) => readDocsCodeBlocks('client-configuration.md', 'hcl', part)[0])
      .join('')
    const tokens = await configure(commands, yaml)
    expect((await mirror.index(PROVIDERS[0])).status).toBe(401)
    const tried = tokens.flatMap((token) =>
      PROVIDERS.map((each) => installs(each, { cliConfig: adapt(client, token) })),
    )
    expect(await Promise.all(tried)).toEqual([true, true, false, true, false, true])
  })
})
