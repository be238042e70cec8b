import { readdirSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { type LoadConfigOptions, loadConfig } from '../../src/config/load.ts'
import { PARTIAL_READS } from '../../src/config/partial-reads.ts'
import { createConfigSectionsSchema } from '../../src/config/schema.ts'
import { runCommand } from '../fixtures/run-command.ts'
import { readDocsCodeBlocks } from './guide.ts'

const SECTIONS = Object.keys(createConfigSectionsSchema('/').shape)
const pages = ['../README.md', ...readdirSync(new URL('../../docs', import.meta.url))].filter((page) =>
  page.endsWith('.md'),
)

const examples = pages
  .flatMap((page) => readDocsCodeBlocks(page, 'yaml').map((text, index) => ({ page, index, text })))
  // An indented block continues the block before it.
  .filter(({ text }) => !text.startsWith(' '))
  .map(({ text, ...place }) => ({ ...place, settings: readSettings(text) }))
  .filter(({ settings }) => Object.keys(settings).every((key) => SECTIONS.includes(key)))

/** The chart has the mirror's settings under `config`, and adds the `seed` or `parent` that some of them need. */
function readSettings(text: string) {
  const values = parse(text)
  const { seedInPlace, transparent } = values.config ?? {}
  return { ...((seedInPlace || transparent) && { seed: '/seed' }), ...(values.config ?? values) }
}

/** Every placeholder has a value. */
async function load(settings: object, options: Partial<LoadConfigOptions> = {}) {
  const secret = 'k'.repeat(64)
  const variables = Array.from(JSON.stringify(settings).matchAll(/\$\{env:(\w+)/g), ([, name]) => [name, secret])
  const warnings: string[] = []
  const config = await loadConfig({
    skipsFile: true,
    adjust: () => settings,
    set: [],
    cwd: '/',
    env: Object.fromEntries(variables),
    read: async () => Buffer.from(secret),
    onWarning: (text) => void warnings.push(text),
    ...options,
  })
  return { config, warnings }
}

/** The entries of `admin.tokens` that the manual's commands print. */
async function createAdminTokens(): Promise<Record<string, { policy?: string }>> {
  const script = pages.flatMap((page) => readDocsCodeBlocks(page, 'sh')).join('')
  const tokens: Record<string, object> = {}
  for (const [, name = '', options = ''] of script.matchAll(/^terramirror token (\S+) (--role [^#>|\n]*)/gm)) {
    const { stdout } = await runCommand(['token', name, ...options.replaceAll("'", '').trim().split(' '), '--json'])
    tokens[name] = JSON.parse(stdout).entry
  }
  return tokens
}

describe.each(Object.entries(PARTIAL_READS))('a command that reads only the settings for %s', (_, only) => {
  async function expectSameAsServer(settings: object, options: Partial<LoadConfigOptions> = {}): Promise<void> {
    // A fragment may rely on the origins of another example, which only the access checks would miss.
    const whole = await load(settings, { ...options, skipsAccessChecks: true })
    const part = await load(settings, { ...options, only })
    expect(part.warnings).toEqual([])
    for (const key of only) expect(part.config[key]).toEqual(whole.config[key])
  }

  test.each(examples)('agrees with the server on example $index of $page', ({ settings }) =>
    expectSameAsServer(settings),
  )

  test("accepts the manual's admin tokens, whose policies are in a section that it does not read", async () => {
    const tokens = await createAdminTokens()
    expect(Object.values(tokens).map(({ policy }) => policy)).toContain('payments')
    const settings = parse(readDocsCodeBlocks('access.md', 'yaml', 'Static tokens').join(''))
    await expectSameAsServer({ ...settings, admin: { tokens } })
  })

  test('accepts an invalid proxy variable that the configuration overrides', () =>
    expectSameAsServer({ upstream: { proxy: 'off' } }, { env: { HTTPS_PROXY: 'ftp://proxy.example' } }))
})
