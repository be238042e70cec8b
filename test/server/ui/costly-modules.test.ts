import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { LimitedProcess } from '../../../src/base/limited-process/limited-process.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { fetchModuleFiles } from '../../fixtures/module-client.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { SHARED_REGISTRY_HOST } from '../access/two-teams.ts'
import { fetchHtmlPage } from './visit.ts'

const opened = new AsyncDisposableStack()
let origin: TestOrigin
let mirror: InProcessTestMirror

beforeAll(async () => {
  origin = opened.use(await startOrigin({ hosts: [SHARED_REGISTRY_HOST] }))
  mirror = opened.use(await startMirror({ origin, config: { page: { catalog: 'all' } } }))
}, 120_000)
afterAll(() => opened.disposeAsync())

/** Caches a module, and returns a function that fetches its page. */
async function cacheModule(name: string, files: Record<string, string>) {
  publishModuleFiles(origin, `acme/${name}/aws`, '1.0.0', { 'main.tf': `variable "${name}_input" {}`, ...files })
  await fetchModuleFiles(mirror, `acme/${name}/aws`, '1.0.0')
  return () => fetchHtmlPage(mirror, `/browse/modules/${SHARED_REGISTRY_HOST}/acme/${name}/aws`)
}

function spyOnTasks() {
  const run = vi.spyOn(LimitedProcess.prototype, 'run')
  onTestFinished(() => run.mockRestore())
  return run
}

test.each([
  ['tables', `${'|a'.repeat(250)}|\n${'|-'.repeat(250)}|\n${'x\n'.repeat(250)}\n`.repeat(40)],
  ['links', `[a]: https://example.com/${'x'.repeat(20_000)}\n\n${'[a] '.repeat(15_000)}`],
])('a README whose %s expand too much is shown as escaped text, beside the inputs', async (name, readme) => {
  const view = await cacheModule(name, { 'README.md': `<script>\n\n</script>\n\n${readme}` })
  const { html, text } = await view()
  expect(html).toMatch(/too large or too complex.<\/p><pre class="plain">&lt;script&gt;[^<]+<\/pre>/)
  expect(text).toContain(`${name}_input`)
})

test('the page of a module past a limit says so, is not read again, and clients still get the module', async () => {
  const view = await cacheModule('costly', {})
  const run = spyOnTasks().mockResolvedValue({ kind: 'exceeded', limit: 'memory' })
  for (const { status, text } of [await view(), await view()]) {
    expect(status).toBe(200)
    expect(text).toContain('dependencies of this module are unknown: reading it takes more than 256 MB of memory')
    expect(text).toContain('files cannot be shown: reading it takes more than 256 MB of memory')
    expect(text).not.toMatch(/needs no providers|has no inputs/)
  }
  expect(run).toHaveBeenCalledTimes(2)
  await fetchModuleFiles(mirror, 'acme/costly/aws', '1.0.0')
})

test('a page is complete again as soon as the process that reads modules works again', async () => {
  const view = await cacheModule('ordinary', { 'README.md': '**Bold**' })
  const run = spyOnTasks().mockResolvedValue({ kind: 'failed', reason: 'has ended (SIGKILL)' })
  expect((await view()).text.match(/has ended \(SIGKILL\); try again/g)).toHaveLength(4)
  run.mockRestore()
  expect((await view()).html).toMatch(/<strong>Bold<\/strong>.*ordinary_input.*needs no providers/s)
})

test('names, descriptions, defaults and sources are escaped', async () => {
  const view = await cacheModule('markup', {
    'a.tf': 'variable "<q>" {\n description = "<q>&"\n default = "<q>"\n}\nmodule "a" { source = "a/b/c//<q>" }',
  })
  const { html } = await view()
  expect(html).toMatch(/&lt;q&gt;.*&lt;q&gt;&amp;.*"&lt;q&gt;".*c\/<wbr>\/<wbr>&lt;q&gt;/s)
  expect(html).not.toContain('<q>')
})

test('a module whose calls cannot be read does not look like one without dependencies', async () => {
  const view = await cacheModule('broken', { 'calls.tf': 'module "a" {' })
  const { text } = await view()
  expect(text).toContain('Some dependencies may be missing here: calls.tf:1')
  expect(text).not.toContain('needs no providers')
})
