import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { validateModuleCode } from '../../../src/terraform/hcl/module-check.ts'
import { formatScanProblems, type HclFilesByPath, listRemoteModuleCalls, scanRequirements } from './scan-fixture.ts'

const call = (type: string, source: string, more = '') => `${type} "a" {\n  source = "${source}"\n${more}\n}\n`
const symbols = (source: string, more = '') => call('symbols', source, more)
const VALUES = 'values {\n  source = "a setting"\n}\n'

describe('a symbols block', () => {
  it.each<HclFilesByPath>([
    { 'main.tf': symbols('a/b/c', 'version = "1.0.0"') },
    { 'main.tf.json': '{"symbols": {"a": {"source": "a/b/c", "version": "1.0.0"}}}' },
    { 'main.tf': call('module', './m'), 'm/main.tf': symbols('a/b/c', 'version = "1.0.0"') },
    {
      'terragrunt.hcl': `generate "a" {\n  path = "a.tf"\n  contents = <<E\n${symbols('a/b/c', 'version = "#{"1.0.0"}"')}E\n}\n`,
    },
  ])('is followed like a module, and identifies OpenTofu: %j', async (files) => {
    const needs = await scanRequirements(files)
    expect([listRemoteModuleCalls(needs), needs.problems, [...needs.clients]]).toEqual([['a/b/c 1.0.0'], [], ['tofu']])
  })

  it('leads to the .sym.hcl files of a library, and leaves its .tf files to be a root', async () => {
    const needs = await scanRequirements({
      'main.tf': symbols('./lib') + call('module', 'the/same/name'),
      'root.sym.hcl': symbols('not/a/library'),
      'lib/main.tf': `${call('module', 'not/a/module')}provider "unused" {}\n`,
      'lib/a.sym.hcl': VALUES + symbols('../inner'),
      'inner/a.sym.hcl': symbols('a/b/c'),
    })
    expect(listRemoteModuleCalls(needs)).toEqual(['a/b/c', 'the/same/name'])
    expect(needs).toMatchObject({ providers: [], problems: [], called: new Set() })
  })

  it("may name its module's own directory, but a library may not lead back to itself", async () => {
    const read = async (source: string) =>
      formatScanProblems(await scanRequirements({ 'main.tf': symbols('./'), 'a.sym.hcl': symbols(source) }))
    expect(await read('a/b/c')).toEqual([])
    expect(await read('./')).toEqual([expect.stringContaining('leads back')])
  })

  it.each<[HclFilesByPath, string]>([
    [{ 'main.tf': symbols('a/b/c', 'for_each = []') }, 'has "for_each"'],
    [{ 'main.tf': symbols('a/b/c', 'pin {}') }, 'has "pin"'],
    [{ 'main.tf': symbols('a/b/c').replace('"a"', '"a" "b"') }, 'has 2 labels'],
    [{ 'override.tf': symbols('a/b/c') }, 'override file'],
    [{ 'main.tf': `variable "v" { default = "1.0.0" }\n${symbols('a/b/c', 'version = var.v')}` }, 'refers to var'],
    [{ 'main.tf': symbols('./lib'), 'lib/a.sym.hcl': call('module', 'a/b/c') }, 'the "module" block'],
  ])('with anything more is not covered, which fails only --strict: %j', async (files, reason) => {
    const { problems } = await scanRequirements(files)
    expect(problems).toMatchObject([{ kind: 'unknown', optional: true, reason: expect.stringContaining(reason) }])
    expect(problems[0]?.isWarning).toBeFalsy()
  })
})

describe('the check before publishing', () => {
  const check = (files: HclFilesByPath) => {
    const toFile = (text: string) => ({ size: text.length, read: () => Readable.from([Buffer.from(text)]) })
    return validateModuleCode(new Map(Object.entries(files).map(([path, text]) => [path, toFile(text)])), {})
  }

  it.each<HclFilesByPath>([
    { 'main.tf': symbols('./lib'), 'lib/a.sym.hcl': VALUES },
    { 'a.sym.hcl': VALUES, 'examples/a/main.tf': symbols('../..') },
    { 'main.tf': 'locals {}\n', 'unused.sym.hcl': 'oops' },
  ])('accepts a library, and a module that uses one: %j', async (files) => {
    expect(await check(files)).toMatchObject({ errors: [], warnings: [] })
  })

  it.each<[HclFilesByPath, string]>([
    [{ 'main.tf': symbols('./lib') }, 'no .sym.hcl file'],
    [{ 'a.sym.hcl': symbols('../lib') }, 'outside the module'],
    [{ 'main.tf': symbols('./lib'), 'lib/a.sym.hcl': 'oops' }, 'lib/a.sym.hcl:1 is not valid'],
  ])('rejects a library that clients could not load: %j', async (files, error) => {
    expect((await check(files)).errors).toEqual([expect.stringContaining(error)])
  })

  it('knows which left-out files belong to a library that is used', async () => {
    const { isLibraryFile } = await check({ 'main.tf': symbols('./lib'), 'lib/a.sym.hcl': VALUES })
    expect(['lib/b.sym.hcl', 'lib/b.tf', 'b.sym.hcl'].filter(isLibraryFile)).toEqual(['lib/b.sym.hcl'])
  })
})
