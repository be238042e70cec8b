import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { readDocsCodeBlocks } from './guide.ts'

const REGISTRY = 'registry.terraform.io'
const EXAMPLE = 'https://mirror.example.com:8443/'
const INSTALLED = `${REGISTRY}/hashicorp/null/3.2.4/${CURRENT_PLATFORM}`
const PAGE = 'client-configuration.md'
const CREDENTIALS = readDocsCodeBlocks(PAGE, 'hcl', 'Credentials').join('')
const SETUPS = readDocsCodeBlocks(PAGE, 'hcl').filter((block) => block !== CREDENTIALS)

let origin: TestOrigin
let mirror: TestMirror

beforeAll(async () => {
  origin = await startOrigin({ hosts: [REGISTRY] })
  await origin.publish({ provider: 'hashicorp/null', version: '3.2.4' })
  mirror = await startMirror({ origin })
})
afterAll(async () => {
  await mirror?.[Symbol.asyncDispose]()
  await origin?.[Symbol.asyncDispose]()
})

describe.skipIf(terraformAvailable() === undefined)('the client configurations of docs/client-configuration.md', () => {
  test.for(SETUPS)('terraform installs a provider with documented setup %$', async (setup) => {
    const cliConfig = (setup + CREDENTIALS).replaceAll(new URL(EXAMPLE).host, new URL(mirror.url).host)
    const providers = { null: { source: 'hashicorp/null' } }
    // The dead proxy makes every request fail that bypasses the mirror.
    const env = { HTTPS_PROXY: 'http://127.0.0.1:9' }
    await using workspace = await createWorkspace({ providers, cliConfig, caPem: mirror.caPem, env })
    const run = await workspace.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).not.toContain('problems with the CLI configuration')
    expect(await workspace.installed()).toEqual([INSTALLED])
  })

  test('the documented lock command records hashes for two platforms', async () => {
    const [command = ''] = readDocsCodeBlocks(PAGE, 'sh', 'Lock files').map((text) => text.trim())
    const [, ...args] = command.replaceAll(EXAMPLE, mirror.url).split(' ')
    const providers = { null: { source: 'hashicorp/null' } }
    await using workspace = await createWorkspace({ providers, cliConfig: '', caPem: mirror.caPem })
    const run = await workspace.run(args)
    expect(run.code, run.output).toBe(0)
    expect((await workspace.lockFile()).match(/"h1:/g)).toHaveLength(2)
  })

  test("the client's token does not appear in the mirror's log", () => {
    expect(mirror.logText).not.toContain('YOUR_TOKEN')
  })
})
