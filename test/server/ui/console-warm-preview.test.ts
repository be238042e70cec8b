import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readAdminToken } from '../../fixtures/admin-client.ts'
import { runAdminCommand } from '../../fixtures/git-testbed.ts'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { signInToConsole } from './console-client.ts'
import { extractMainText } from './visit.ts'

const [LINUX, MAC] = ['linux_amd64', 'darwin_arm64']

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: TestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

beforeAll(async () => {
  origin = opened.use(await startOrigin())
  const policy = {
    providers: { exclude: [`${REGISTRY_HOST}/acme/banned`] },
    modules: { exclude: [`${REGISTRY_HOST}/acme/banned/aws`] },
  }
  mirror = opened.use(await startMirror({ origin, config: { policy } }))
  operator = await signInToConsole(mirror, await readAdminToken(mirror))
}, 120_000)
afterAll(() => opened.disposeAsync())

const preview = async (text: string, platform = LINUX) =>
  extractMainText((await operator.post('warm-preview', { text, platform })).text)

/** Publishes a provider for both platforms, and returns a lock file with only the `h1:` hash of the Linux package. */
async function publishAndLock(name: string) {
  const release = await origin.publish({ provider: `acme/${name}`, version: '1.0.0', platforms: [LINUX, MAC] })
  const { h1 } = release.package(LINUX)
  const text = `provider "${REGISTRY_HOST}/acme/${name}" {\n  version = "1.0.0"\n  hashes = ["${h1}"]\n}\n`
  const file = join(mirror.directory, `${name}.hcl`)
  await writeFile(file, text)
  const warm = async (platforms: string, ...flags: string[]) => {
    const { code, stdout, stderr } = await runAdminCommand(
      mirror,
      'warm',
      '--lock-file',
      file,
      '--platform',
      platforms,
      ...flags,
    )
    return { code, output: (stdout + stderr).replaceAll(/\s+/g, ' ') }
  }
  return { text, warm }
}

test('the preview of a banned item names the ban, and counts only modules as uncached modules', async () => {
  await origin.publish({ provider: 'acme/banned', version: '1.0.0', platforms: [LINUX] })
  publishModuleFiles(origin, 'acme/banned/aws', '1.0.0', { 'main.tf': '' })
  const text = await preview(`${REGISTRY_HOST}/acme/banned 1.0.0`)
  expect(text).toMatch(/Fetch 1 item\?.*Clients cannot install \S*acme\/banned 1\.0\.0 linux_amd64: it .*exclude/)
  expect(text).not.toContain('uncached module')
  expect(await preview(`${REGISTRY_HOST}/acme/banned/aws 1.0.0`)).toMatch(/1 uncached module.*Clients cannot install/)
})

test('a preview and a dry run warn if only the download shows whether a lock file has the hash', async () => {
  const { text, warm } = await publishAndLock('unknown')
  const warning = `only a download shows whether the lock file has a hash for ${MAC}`
  expect(await preview(text, MAC)).toContain(warning)
  expect(await warm(MAC, '--dry-run')).toEqual({ code: 0, output: expect.stringContaining(warning) })
  expect((await warm(MAC)).code).toBe(1)
})

test('a dry run fails like the job if a lock file has fewer hashes than there are platforms', async () => {
  const { warm } = await publishAndLock('fewer')
  const output = expect.stringContaining(`hashes for at most 1 of the platforms ${MAC}, ${LINUX}`)
  expect(await warm(`${LINUX},${MAC}`, '--dry-run')).toEqual({ code: 1, output })
  expect((await warm(`${LINUX},${MAC}`)).code).toBe(1)
})

test("a preview and a dry run fail like the job if a lock file's hashes belong to other platforms", async () => {
  const { text, warm } = await publishAndLock('known')
  expect((await warm(LINUX)).code).toBe(0)
  const problem = 'the lock file has no hash for this platform'
  const failed = { code: 1, output: expect.stringContaining(problem) }
  expect(await preview(text, MAC)).toMatch(new RegExp(`${problem}.*The job will fail`))
  expect(await warm(MAC, '--dry-run')).toEqual(failed)
  expect(await warm(MAC)).toEqual(failed)
  expect(await preview(text)).not.toContain('hash')
})
