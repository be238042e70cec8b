import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { type DivertedCallOptions, describeDivertedCall } from '../../../src/terraform/hcl/linked-calls.ts'
import { ScanBudget } from '../../../src/terraform/hcl/scan-budget.ts'
import type { FileOrLinkEntry } from '../../../src/terraform/module-archive/entry-tree.ts'
import { resolveModuleTreeLinks } from '../../../src/terraform/module-archive/tree-links.ts'

/** Undefined removes an entry of `LAYOUT`. */
type Entries = Record<string, string | { link: string } | undefined>

const LIMITS = { downloadBytes: Infinity, unpackedBytes: Infinity, files: 10_000 }
const MAIN = 'vendor/net/main.tf'
const LAYOUT: Entries = {
  'main.tf': call('./modules/net'),
  'modules/net': { link: '../vendor/net' },
  'modules/tags/main.tf': '',
  [MAIN]: '',
  'vendor/tags/main.tf': '',
}
const DIVERTED = 'would reach "modules/tags" instead of "vendor/tags"'
const VARIABLE_SOURCE = 'variable "from" { default = "./own" }\nmodule "m" { source = var.from }'
const TOO_LARGE = `# ${'x'.repeat(1_100_000)}`

function call(source: string, type = 'module'): string {
  return `${type} "m" { source = ${JSON.stringify(source)} }\n`
}

function toEntry([path, content]: [string, Entries[string]]): FileOrLinkEntry<string>[] {
  if (content === undefined) return []
  if (typeof content !== 'string') return [{ kind: 'link', path, target: content.link, from: 'folder' }]
  return [{ kind: 'file', path, executable: false, size: content.length, content }]
}

async function check(changes: Entries, options?: DivertedCallOptions) {
  const entries = Object.entries({ ...LAYOUT, ...changes }).flatMap(toEntry)
  const layout = resolveModuleTreeLinks(entries, { limits: LIMITS, stripTopDirectory: false })
  const opened: string[] = []
  const read = (path: string, content: string) => {
    opened.push(path)
    return Readable.from([Buffer.from(content)])
  }
  const files = new Map(
    Array.from(layout.files, ([path, { size, content }]) => [path, { size, read: () => read(path, content) }]),
  )
  return { description: await describeDivertedCall({ ...layout, files }, options), opened }
}

test.each<[string, Entries]>([
  ['a .tf file', { [MAIN]: call('../tags') }],
  ['a .tf.json file', { 'vendor/net/a.tf.json': '{"module": {"m": {"source": "../tags"}}}' }],
  ['a .tofu file', { [MAIN]: call('./own'), 'vendor/net/main.tofu': call('../tags') }],
  ['a file that a .tofu file hides', { [MAIN]: call('../tags'), 'vendor/net/main.tofu': '' }],
  ['an override file', { [MAIN]: call('./own'), 'vendor/net/override.tf': call('../tags') }],
  ['a linked file', { [MAIN]: { link: '../../calls.txt' }, 'calls.txt': call('../tags') }],
  ['a symbols block', { [MAIN]: call('../tags', 'symbols') }],
  ['a symbol library', { [MAIN]: undefined, 'vendor/net/a.sym.hcl': call('../tags', 'symbols') }],
  ['a source that starts with ./', { [MAIN]: call('./../tags/') }],
  ['a source that goes down first', { [MAIN]: call('./a/../../tags') }],
  ['a source with backslashes', { [MAIN]: call('..\\tags') }],
  ['a source from a local value', { [MAIN]: 'locals { from = "../tags" }\nmodule "m" { source = local.from }' }],
  ['a subdirectory of the link', { 'vendor/net/inner/main.tf': call('../../tags') }],
  ['a link to a link', { 'modules/net': { link: '../alias' }, alias: { link: 'vendor/net' }, [MAIN]: call('../tags') }],
  [
    'a link inside a linked directory',
    {
      'modules/net': { link: '../outer' },
      'outer/inner': { link: '../vendor/deep/inner' },
      'vendor/deep/inner/main.tf': call('../../tags'),
    },
  ],
])('finds a call that would reach another module, in %s', async (_, changes) => {
  expect((await check(changes)).description).toContain(DIVERTED)
})

test('finds a call that would reach the root instead of another module', async () => {
  const { description } = await check({ net: { link: 'vendor/net' }, [MAIN]: call('../'), 'vendor/main.tf': '' })
  expect(description).toContain('would reach "." instead of "vendor"')
})

test.each<[string, Entries]>([
  ['stays inside the link', { [MAIN]: call('./own'), 'vendor/net/own/main.tf': '' }],
  ['goes up to a shared parent', { [MAIN]: call('../../vendor/tags') }],
  ['is remote', { [MAIN]: call('acme/tags/aws') }],
  ['is overridden', { [MAIN]: call('../tags'), 'vendor/net/override.tf': call('../../vendor/tags') }],
  ['is in a file that clients ignore', { 'vendor/net/.old.tf': call('../tags') }],
  ['is in a file that clients reject', { [MAIN]: `${call('../tags')}{` }],
  [
    'reaches a copy of the same module',
    { [MAIN]: call('../tags'), 'modules/tags/main.tf': undefined, 'modules/tags': { link: '../vendor/tags' } },
  ],
  [
    'reaches the original of the same module',
    { [MAIN]: call('../tags'), 'vendor/tags/main.tf': undefined, 'vendor/tags': { link: '../modules/tags' } },
  ],
  ['fails in the archive', { [MAIN]: call('../tags'), 'modules/tags/main.tf': undefined, 'modules/tags/a.md': '' }],
  ['works only from a //subdirectory', { [MAIN]: call('../tags'), 'vendor/tags/main.tf': undefined }],
])('accepts a call that %s', async (_, changes) => {
  expect((await check(changes)).description).toBeUndefined()
})

test.each<[string, Entries, DivertedCallOptions, boolean]>([
  ['nothing else calls it', {}, {}, false],
  ['the root calls it', { 'main.tf': call('./examples/a') }, {}, true],
  ['another module calls it', { 'modules/tags/main.tf': call('../../examples/a/net') }, {}, true],
  ['the root may call anything', { 'main.tf': VARIABLE_SOURCE }, {}, true],
  ["the module's location names that example", {}, { subdirectory: 'examples/a' }, true],
])('a diverted call in an example counts only if the package uses it: %s', async (_, changes, options, counts) => {
  const example = {
    'main.tf': '',
    'modules/net': undefined,
    'examples/a/main.tf': call('./net'),
    'examples/a/net': { link: '../../vendor/net' },
    'examples/a/tags/main.tf': '',
    [MAIN]: call('../tags'),
  }
  expect((await check({ ...example, ...changes }, options)).description !== undefined).toBe(counts)
})

test("accepts the calls of a link that the module's location names, because clients do not resolve it", async () => {
  expect((await check({ [MAIN]: call('../tags') }, { subdirectory: 'modules/net' })).description).toBeUndefined()
})

test.each([
  ['has a source that is not constant', VARIABLE_SOURCE],
  ['cannot be read completely', TOO_LARGE],
])('reports a file that %s only if some source would reach another module', async (reason, text) => {
  expect((await check({ [MAIN]: text })).description).toMatch(new RegExp(`"main.tf" at line \\d ${reason}$`))
  expect((await check({ [MAIN]: text, 'modules/tags/main.tf': undefined })).description).toBeUndefined()
})

test('reads one copy of each linked directory, and no other file', async () => {
  expect((await check({ other: { link: 'vendor/net' }, 'vendor/net/a.md': '' })).opened).toEqual([
    'modules/net/main.tf',
  ])
  expect((await check({ 'modules/net': undefined, 'modules/tags/a.tf': { link: '../../main.tf' } })).opened).toEqual([])
})

test('does not accept a module whose check exceeds the budget', async () => {
  const { description } = await check({ [MAIN]: call('./own') }, { budget: new ScanBudget(10) })
  expect(description).toContain('takes too much work')
})

test("quotes and shortens the publisher's text", async () => {
  const name = `a\n${'b'.repeat(200)}`
  const { description } = await check({
    [`${name}/net`]: { link: '../vendor/net' },
    [`${name}/x/a.tf`]: '',
    'vendor/x/a.tf': '',
    [MAIN]: call('../x'),
  })
  expect(description).toMatch(/^"a\\nb{118}" is a linked directory[^\n]*$/)
})
