import { setImmediate } from 'node:timers/promises'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { runV8GarbageCollection } from '../../../src/base/runtime/collect-garbage.ts'
import { ParsedTextCache } from '../../../src/terraform/hcl/parsed-text-cache.ts'
import { createRequirementScan, type RequirementScan } from '../../../src/terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../../src/terraform/hcl/root-requirements.ts'
import { SourceTree } from '../../../src/terraform/hcl/source-tree.ts'
import { SparseHclObject } from '../../../src/terraform/hcl/sparse-object.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'
import { createTestSourceTree, formatScanProblems, type HclFilesByPath, listRemoteModuleCalls } from './scan-fixture.ts'

const INCLUDE = 'include "root" {\n  path = find_in_parent_folders("root.hcl")\n  expose = true\n}\n'
const LOCAL_UNIT = 'terraform {\n  source = "../module"\n}\n'
const REMOTE_UNIT = `${INCLUDE}terraform {\n  source = "tfr:///a/b/c?version=#{include.root.locals.v}"\n}\n`
const READ_SHARED = 'read_terragrunt_config(find_in_parent_folders("shared.hcl"))'
const locals = (...lines: string[]) => `locals {\n${lines.join('\n')}\n}\n`
const call = (version: string) => `module "m" {\n  source = "a/b/c"\n  version = ${version}\n}\n`
const units = (text: string, name = 'terragrunt.hcl') => ({ [`a/${name}`]: text, [`b/${name}`]: text })
const stackUnit = (name: string) => `unit "${name}" {\n  source = "../unit"\n  path = "${name}"\n}\n`
/** Of almost the largest size, and quick to parse. */
const largeYaml = (version: number) => `v: ${version} # ${'x'.repeat(130_000)}`

async function scan(tree: SourceTree, path: string): Promise<RequirementScan> {
  const reading = createRequirementScan({ client: 'terraform', defaultOrigin: parseHostname('default.example.test') })
  await scanRootRequirements({ tree, path }, reading)
  return reading
}

/** Scans a root, and reads `module` for each of its remote calls. */
async function scanAndFollow(tree: SourceTree, path: string, module: SourceTree): Promise<RequirementScan> {
  const reading = await scan(tree, path)
  for (const { follow } of [...reading.requirements.calls]) await follow({ tree: module, path: '' }, reading)
  return reading
}

describe('files that roots share', () => {
  it.each<[string, HclFilesByPath]>([
    ['a local module', { ...units(LOCAL_UNIT), 'module/main.tf': call('"1"') }],
    ['a remote module', { ...units(REMOTE_UNIT), 'root.hcl': locals('v = 1') }],
    [
      'the YAML of units',
      { ...units(REMOTE_UNIT), 'root.hcl': locals('v = yamldecode(file("all.yaml")).v'), 'all.yaml': 'v: 1' },
    ],
    [
      'the JSON of units',
      { ...units(REMOTE_UNIT), 'root.hcl': locals('v = jsondecode(file("all.json")).v'), 'all.json': '{"v":1}' },
    ],
    [
      'the YAML of root modules',
      { ...units(call('yamldecode(file("../all.yaml")).v'), 'main.tf'), 'all.yaml': 'v: 1' },
    ],
    [
      'a variable file',
      {
        ...units(REMOTE_UNIT),
        'root.hcl': locals('v = jsondecode(read_tfvars_file("../all.tfvars")).v'),
        'all.tfvars': '',
        'all.tfvars.redacted': 'v = 1',
      },
    ],
    [
      'a file that the units of stacks include',
      {
        ...units(stackUnit('x'), 'terragrunt.stack.hcl'),
        'unit/terragrunt.hcl': REMOTE_UNIT,
        'root.hcl': locals('v = 1'),
      },
    ],
  ])('the second root does not parse %s again', async (_, files) => {
    const [tree, module] = [createTestSourceTree(files), createTestSourceTree({ 'main.tf': 'provider "aws" {}' })]
    const first = await scanAndFollow(tree, 'a', module)
    using store = vi.spyOn(ParsedTextCache.prototype, 'set')
    using lookUp = vi.spyOn(ParsedTextCache.prototype, 'get')
    const second = await scanAndFollow(tree, 'b', module)
    expect(formatScanProblems(second.requirements)).toEqual([])
    expect(listRemoteModuleCalls(second.requirements)).toEqual(listRemoteModuleCalls(first.requirements))
    expect(store).not.toHaveBeenCalled()
    const texts = lookUp.mock.calls.map(([, text]) => text)
    const sharedTexts = Object.entries(files).filter(([path, text]) => path.startsWith('all.') && text !== '')
    expect(texts).toEqual(expect.arrayContaining(sharedTexts.map(([, text]) => text)))
  })

  it('equal texts are parsed in the syntax of their own file, and reported at their own path', async () => {
    const json = '{"provider": {"aws": {}}}'
    const tree = createTestSourceTree({ 'a/main.tf.json': json, 'b/main.tf': json, 'c/main.tf.json': json })
    await scan(tree, 'a')
    expect((await scan(tree, 'b')).requirements.problems).toMatchObject([{ file: 'b/main.tf', kind: 'syntax' }])
    expect((await scan(tree, 'c')).requirements.providers).toMatchObject([{ file: 'c/main.tf.json' }])
  })

  it('a root that decodes too much fails, even if other roots have decoded the same texts', async () => {
    const versions = [1, 2, 3, 4]
    const decode = (n: number) => `yamldecode(file("../${n}.yaml")).v`
    const files = versions.flatMap((n) => [
      [`${n}.yaml`, largeYaml(n)],
      [`${n}/main.tf`, call(decode(n))],
    ])
    const tree = createTestSourceTree({
      ...Object.fromEntries(files),
      'all/main.tf': call(versions.map(decode).join(' + ')),
    })
    for (const n of versions)
      expect(listRemoteModuleCalls((await scan(tree, `${n}`)).requirements)).toEqual([`a/b/c ${n}`])
    expect(formatScanProblems((await scan(tree, 'all')).requirements)).toEqual([expect.stringContaining('too long')])
  })

  it('a root pays once for a text, however many of its files decode it', async () => {
    const tree = createTestSourceTree({
      ...units(REMOTE_UNIT),
      'root.hcl': locals(`v = length([for n in range(10) : ${READ_SHARED}.locals.v])`),
      'shared.hcl': locals('v = yamldecode(file("all.yaml")).v'),
      'all.yaml': largeYaml(1),
    })
    expect((await scan(tree, 'a')).requirements.calls).toMatchObject([{ version: '10' }])
  })

  it('a full cache drops its texts', () => {
    const cache = new ParsedTextCache()
    for (const text of ['a', 'b']) cache.set('kind', text, { value: text, nodes: 1_000_000 })
    expect(['a', 'b'].map((text) => cache.get('kind', text)?.value)).toEqual([undefined, 'b'])
  })

  it('a text that another unit has parsed counts against the memory limit of a tree', () => {
    const first = createTestSourceTree({ 'a.tf': '', 'b.tf': '' })
    first.parsedTexts.set('kind', '', { value: {}, nodes: 1_000_000 })
    const second = new SourceTree(first.files, first)
    second.parseOnce('kind', 'a.tf', {}, () => ({}))
    expect(() => second.parseOnce('kind', 'b.tf', {}, () => ({}))).toThrow('too many expressions')
  })
})

/**
 * Returns a function that counts the objects whose `method` was called, and that are still in memory. Poll it, because
 * an unreachable object can survive one collection.
 */
function watchSurvivors<T extends object>(prototype: T, method: keyof T): () => Promise<number> {
  const original = prototype[method] as (...args: unknown[]) => unknown
  const seen: WeakRef<object>[] = []
  // A spy would keep them in memory.
  Reflect.set(prototype, method, function (this: object, ...args: unknown[]) {
    seen.push(new WeakRef(this))
    return original.apply(this, args)
  })
  onTestFinished(() => void Reflect.set(prototype, method, original))
  return async () => {
    expect(seen).not.toEqual([])
    await setImmediate()
    await runV8GarbageCollection()
    return new Set(seen.flatMap((each) => each.deref() ?? [])).size
  }
}

describe('a unit that has been read', () => {
  it('does not keep its copy of the module in memory', async () => {
    const tree = createTestSourceTree({ ...units(LOCAL_UNIT), 'module/main.tf': 'provider "aws" {}' })
    const countTrees = watchSurvivors(SourceTree.prototype, 'memoize')
    await scan(tree, 'a')
    await expect.poll(countTrees).toBe(1)
    expect(tree.describe('a')).toBe('a')
  })

  it('keeps none of its locals, before or after its remote module needs their values', async () => {
    const tree = createTestSourceTree({
      ...units(REMOTE_UNIT),
      'root.hcl': `${locals(`all = ${READ_SHARED}`, 'v = local.all.locals.v')}inputs = local.all.locals\n`,
      'shared.hcl': locals('v = 1', 'provider = "2"'),
    })
    const countLocals = watchSurvivors(SparseHclObject.prototype, 'get')
    const reading = await scan(tree, 'a')
    await expect.poll(countLocals).toBe(0)
    const module = createTestSourceTree({ 'main.tf': call('var.provider') })
    await reading.requirements.calls[0]?.follow({ tree: module, path: '' }, reading)
    await expect.poll(countLocals).toBe(0)
    expect(listRemoteModuleCalls(reading.requirements)).toContain('a/b/c 2')
  })
})

it('a sparse object behaves like a map, and creates each member once, on first use', () => {
  const createMember = vi.fn((value: number) => () => value)
  const object = new SparseHclObject(new Map(Object.entries({ a: 1, b: 2 })), createMember)
  const b = object.get('b')
  expect([object.size, object.has('a'), object.get('c'), ...object.keys()]).toEqual([2, true, undefined, 'a', 'b'])
  expect(createMember).toHaveBeenCalledTimes(1)
  expect(Array.from(new Map(object), ([name, member]) => `${name}${member()}`)).toEqual(['a1', 'b2'])
  expect([...object.values()][1]).toBe(b)
})
