import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { formatRequiredProviders, LOCK_FILE } from '../client/laptop.ts'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import type { TestProviderRelease } from '../fixtures/origin/release.ts'
import { startReleaseSite, type TestReleaseSite } from '../fixtures/release-site.ts'
import { hasPrograms } from '../prerequisites.ts'
import { canUseMountNamespaces } from './process-isolation.ts'
import { WineEnvironment } from './wine.ts'

/* The commands of a user's machine, in Node.js for Windows under Wine: run by `npm run test:windows`. */

const PLATFORM = 'windows_amd64'
/** Fetches a provider as a client does, and prints its SHA-256. */
const DOWNLOAD = `const config = require('fs').readFileSync(process.env.TERRAFORM_CONFIG, 'utf8')
  const url = /http:[^"]+v1\\/providers\\/${REGISTRY_HOST}\\//.exec(config) + 'acme/widget/1.0.0/download/windows/amd64'
  fetch(url).then((each) => each.json()).then((each) => fetch(new URL(each.download_url, url))).then((each) => each.bytes())
    .then((bytes) => console.log(require('crypto').hash('sha256', bytes)))`

describe.runIf(canUseMountNamespaces && hasPrograms('debootstrap'))('the client commands on Windows', () => {
  const opened = new AsyncDisposableStack()
  const builtIn = { TERRAMIRROR_CONFIG_DIR: 'C:\\settings', TERRAMIRROR_CACHE_DIR: 'C:\\my cache' }
  let team: Record<string, string>
  let wine: WineEnvironment
  let widget: TestProviderRelease
  let site: TestReleaseSite

  async function write(files: Record<string, string>): Promise<void> {
    for (const [name, text] of Object.entries(files)) {
      await mkdir(dirname(wine.path(name)), { recursive: true })
      await writeFile(wine.path(name), text)
    }
  }

  beforeAll(async () => {
    wine = opened.use(await WineEnvironment.start())
    const origin = opened.use(await startOrigin())
    widget = await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    site = opened.use(await startReleaseSite())
    const mirror = opened.use(await startMirror({ origin, config: { programs: site.programs } }))
    team = { TERRAMIRROR_URL: mirror.url, TERRAMIRROR_CA_FILE: 'C:\\ca.pem' }
    await write({
      'ca.pem': mirror.caPem,
      'settings/ca.pem': origin.caPem,
      'settings/config.yaml': JSON.stringify({
        origins: { [REGISTRY_HOST]: { address: origin.address, caFile: 'ca.pem' } },
      }),
      'work/download.js': DOWNLOAD,
    })
  }, 30 * 60_000)
  afterAll(() => opened.disposeAsync())

  const download = async (env: Record<string, string>): Promise<string> =>
    (await wine.terramirror(['exec', '--', 'node', 'download.js'], 'work', env)).output

  test("exec routes a download through a team's mirror", async () => {
    expect(await download(team)).toContain(widget.package(PLATFORM).sha256)
  })

  test('the built-in mirror serves jobs with different settings, logs nothing, and stops', async () => {
    expect(await download(builtIn)).toContain(widget.package(PLATFORM).sha256)
    expect(await download({ ...builtIn, NO_PROXY: '.corp.example' })).toContain('1 cache hit, 0 downloads')
    const local = async (name: string) => (await wine.terramirror(['local', name], 'work', builtIn)).output
    expect((await local('status')).match(/running as process/g)).toHaveLength(2)
    expect(await readFile(wine.path('my cache/mirror.log'), 'utf8')).toBe('')
    expect((await wine.terramirror(['list', '--local'], 'work', builtIn)).output).toContain('acme/widget')
    expect(await local('stop')).toBe('')
    expect(await local('status')).toContain('not running')
    expect(await readdir(wine.path('my cache/extra'))).toEqual([])
  })

  test('exec finds a .cmd program, and passes on its arguments and its exit code', async () => {
    await write({
      'my tools (x86)/tool': '#!/bin/sh\n',
      'my tools (x86)/tool.cmd': '@echo off\r\nnode "%~dp0tool.js" %*\r\nexit /b %errorlevel%\r\n',
      'my tools (x86)/tool.js': `require('fs').writeFileSync('arguments', JSON.stringify(process.argv.slice(2))); process.exit(2)`,
    })
    const env = { ...team, WINEPATH: 'C:\\bin;C:\\my tools (x86)' }
    const args = ['plain', '', 'a b', '-var=x={"a b"=1}', 'a&b|c<d>e^f(g)', '" & echo injected & "', '!OS!', 'ü']
    args.push('C:\\a b\\', 'a\\"b', '100%', '%OS%')
    expect(await wine.terramirror(['exec', '--', 'tool', ...args], 'work', env)).toMatchObject({ code: 2 })
    expect(JSON.parse(await readFile(wine.path('work/arguments'), 'utf8'))).toEqual(args)
    expect(await wine.terramirror(['exec', '--', 'tool.cmd', 'two\nlines'], 'work', env)).toMatchObject({ code: 126 })
  })

  test("exec exits with the program's exit code, or with 127 if the program is not found", async () => {
    const exec = async (...args: string[]) => (await wine.terramirror(['exec', '--', ...args], 'work', team)).code
    expect(await exec('node', '--eval', 'process.exit(42)')).toBe(42)
    expect(await exec('no-such-program')).toBe(127)
  })

  test('install verifies programs and gives them the extension .exe, also over a previous copy', async () => {
    await write({ 'release.asc': site.key.asciiArmor })
    for (const [name, version] of [
      ['tofu', '1.11.0'],
      ['tofu', '1.11.1'],
      ['terragrunt', '1.0.6'],
    ] as const) {
      await site.publish(name, version)
      const args = ['install', `${name}@${version}`, '--dir', 'C:\\my programs', `--${name}-keys`, 'C:\\release.asc']
      expect(await wine.terramirror(args, 'work', team)).toMatchObject({ code: 0 })
      expect(await readFile(wine.path('my programs', `${name}.exe`), 'utf8')).toContain(version)
    }
  })

  test('lock adds missing hashes to a lock file, and exec unpacks the locked provider', async () => {
    await write({
      'root/main.tf': formatRequiredProviders({ widget: '1.0.0' }),
      [`root/${LOCK_FILE}`]: `provider "${REGISTRY_HOST}/acme/widget" {\r\n  version = "1.0.0"\r\n}\r\n`,
      'root/init': `console.log(require('fs').globSync('**/terraform-provider-*', { cwd: process.env.TERRAMIRROR_CACHE_DIR }))`,
      'root/version': `console.log('{"terraform_version": "1.11.4", "platform": "${PLATFORM}"}')`,
    })
    expect(await wine.terramirror(['lock'], 'root', builtIn)).toMatchObject({ code: 0 })
    expect(await readFile(join(wine.path('root'), LOCK_FILE), 'utf8')).toContain(widget.package(PLATFORM).h1)
    const { code, output } = await wine.terramirror(['exec', '--', 'terraform', 'init'], 'root', builtIn)
    expect(output).toContain('terraform-provider-widget')
    expect(output).not.toMatch(/not prepared/i)
    expect(code).toBe(0)
  })
})
