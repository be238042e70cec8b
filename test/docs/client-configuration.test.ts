import { readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { startMirror, type TestMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, createWorkspace, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { makeTempFolder } from '../server/store/temp-folder.ts'

const REGISTRY = 'registry.terraform.io'
const EXAMPLE = 'https://mirror.example.com:8443/'
const INSTALLED = `${REGISTRY}/hashicorp/null/3.2.4/${CURRENT_PLATFORM}`
const page = readFileSync(new URL('../../docs/client-configuration.md', import.meta.url), 'utf8')

/** Blocks of one language, each with the heading above it. */
function blocksOf(language: string) {
  const pattern = new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\`$`, 'gms')
  return [...page.matchAll(pattern)].map(([, text = ''], index, { [index]: match }) => {
    const heading = page
      .slice(0, match?.index)
      .match(/^## .*$/gm)
      ?.at(-1)
      ?.slice(3)
    return { name: `${index + 1}, ${heading}`, text }
  })
}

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

/** A block as a reader would have it, with the address of the mirror here. */
async function adapt(text: string, folder: string): Promise<string> {
  const cache = join(folder, 'plugin-cache')
  await mkdir(cache, { recursive: true })
  const { host } = new URL(mirror.url)
  return text
    .replaceAll(EXAMPLE, mirror.url)
    .replaceAll(new URL(EXAMPLE).host, host)
    .replaceAll('/path/to/plugin-cache', cache)
}

describe.skipIf(terraformAvailable() === undefined)('the client configurations of docs/client-configuration.md', () => {
  test.for(blocksOf('hcl'))('terraform installs with block $name', async ({ text }) => {
    await using folder = await makeTempFolder()
    const cliConfig = await adapt(text, folder.path)
    const providers = { null: { source: 'hashicorp/null' } }
    // Past the mirror there is nothing: what does not come from it fails.
    const env = { HTTPS_PROXY: 'http://127.0.0.1:9' }
    await using workspace = await createWorkspace({ providers, cliConfig, caPem: mirror.caPem, env })
    const run = await workspace.run(['init'])
    expect(run.code, run.output).toBe(0)
    expect(run.output).not.toContain('problems with the CLI configuration')
    expect(await workspace.installed()).toEqual([INSTALLED])
  })

  test('the command that records more platforms does', async () => {
    const [command = ''] = blocksOf('sh').map(({ text }) => text.trim())
    const [, ...args] = command.replaceAll(EXAMPLE, mirror.url).split(' ')
    const providers = { null: { source: 'hashicorp/null' } }
    await using workspace = await createWorkspace({ providers, cliConfig: '', caPem: mirror.caPem })
    const run = await workspace.run(args)
    expect(run.code, run.output).toBe(0)
    expect((await workspace.lockFile()).match(/"h1:/g)).toHaveLength(2)
  })

  test('a token of the client is in no log', () => {
    expect(mirror.logText).not.toContain('the-token')
  })
})

describe('the CI snippets', () => {
  test.each(blocksOf('yaml'))('are YAML that sets both variables: $name', ({ text }) => {
    expect(() => parse(text)).not.toThrow()
    for (const name of ['TF_CLI_CONFIG_FILE:', 'SSL_CERT_FILE:', 'terraform init']) expect(text).toContain(name)
  })
})
