import { execFile } from 'node:child_process'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { createRequirementScan } from '../../../src/terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../../src/terraform/hcl/root-requirements.ts'
import { findVarInTfCliArgsEnv } from '../../../src/terraform/hcl/variable-arguments.ts'
import { DEFAULT_REGISTRIES } from '../../../src/terraform/protocol/default-registry.ts'
import { findPrograms } from '../../clients.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import {
  createTestSourceTree,
  expandInterpolationMarkers,
  formatScanProblems,
  type HclFilesByPath,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

/** One variable `v`, how it is given, an expression that uses it, and the value of that expression. */
interface Case {
  readonly declared: string
  readonly use?: string
  readonly is: string
  /** Makes it the variable of a called module. */
  readonly argument?: string
  readonly override?: string
  readonly env?: string
  readonly cli?: string
  readonly cliInit?: string
  readonly tfvars?: string
  readonly auto?: string
}

const NET = 'type = object({ net = optional(string, "d") })'
const IS_STRING = 'var.v == "1" ? "string" : "other"'
const CASES: Readonly<Record<string, Case>> = {
  'an optional attribute of a default': { declared: `${NET}\ndefault = {}`, use: 'var.v.net', is: 'd' },
  'an optional attribute that is null': { declared: NET, argument: '{ net = null }', use: 'var.v.net', is: 'd' },
  'an optional attribute that is set': { declared: NET, tfvars: '{ net = 2 }', use: 'var.v.net', is: '2' },
  'an optional attribute without a default': {
    declared: 'type = object({ a = optional(string) })\ndefault = {}',
    use: 'try(var.v.a, "missing") == null',
    is: 'true',
  },
  'optional attributes at any depth': {
    declared: 'type = map(list(tuple([object({ a = optional(object({ b = optional(string, "d") }), {}) })])))',
    argument: '{ x = [[{}]] }',
    use: 'var.v.x[0][0].a.b',
    is: 'd',
  },
  'an attribute that the type lacks': { declared: NET, argument: '{ x = "x" }', use: 'try(var.v.x, "no")', is: 'no' },
  'null for an object': { declared: NET, argument: 'null', use: 'try(var.v.net, "null")', is: 'null' },
  'null in place of a default': { declared: 'default = "d"', argument: 'null', use: 'var.v == null', is: 'true' },
  'null in a file': { declared: 'default = "d"', tfvars: 'null', env: 'e', use: 'var.v == null', is: 'true' },
  'null and nullable = false': { declared: 'default = "d"\nnullable = false', argument: 'null', is: 'd' },
  'a number for a string': { declared: 'type = string\ndefault = 1', use: IS_STRING, is: 'string' },
  'a string for a number': { declared: 'type = number', env: '1.50', is: '1.5' },
  'a string for a boolean': { declared: 'type = bool', env: '1', use: 'var.v == true', is: 'true' },
  'a mixed list': { declared: 'type = list', argument: '[1, "a"]', use: 'var.v[0] == "1"', is: 'true' },
  'a set': {
    declared: 'type = set(string)\ndefault = ["b", "a", "b"]',
    use: 'join("", [for key, value in var.v : "#{key}#{value}"])',
    is: 'aabb',
  },
  'text without a type': { declared: '', env: '1', use: IS_STRING, is: 'string' },
  'text for any type': { declared: 'type = any', env: '1', use: IS_STRING, is: 'other' },
  'text for an object': { declared: NET, env: '{ net = "e" }', use: 'var.v.net', is: 'e' },
  'JSON for a map': { declared: 'type = map(string)', cli: '{"a": "c"}', use: 'var.v.a', is: 'c' },
  'an overridden default': { declared: `${NET}\ndefault = null`, override: 'default = {}', use: 'var.v.net', is: 'd' },
  'an overridden type': { declared: 'default = 1', override: 'type = string', use: IS_STRING, is: 'string' },
  'terraform.tfvars overriding the environment': { declared: '', env: 'e', tfvars: '"t"', is: 't' },
  '.auto.tfvars overriding terraform.tfvars': { declared: '', tfvars: '"t"', auto: '"a"', is: 'a' },
  '-var overriding variable files': { declared: '', auto: '"a"', cliInit: 'i', is: 'i' },
  'TF_CLI_ARGS and TF_CLI_ARGS_init': { declared: '', cli: 'c', cliInit: 'i', is: 'c' },
}

/** One root with these cases. Each calls the directory `is/NUMBER-VALUE`, which exists only for the right value. */
function createRoot(cases: readonly Case[]): { files: HclFilesByPath; environment: HclFilesByPath; called: string[] } {
  const files: Record<string, string> = {}
  const environment: Record<string, string> = {}
  const add = (to: Record<string, string>, key: string, text: string) => {
    to[key] = (to[key] ?? '') + text
  }
  for (const [n, { declared, use = 'var.v', is, argument, override, env, cli, cliInit, ...set }] of cases.entries()) {
    const [name, directory, up] = [`v${n}`, argument ? `m${n}/` : '', argument ? '..' : '.']
    const source = `${up}/is/${n}-#{${use.replaceAll('var.v', `var.${name}`)}}`
    add(
      files,
      `${directory}main.tf`,
      `variable "${name}" {\n${declared}\n}\nmodule "is${n}" {\nsource = "${source}"\n}\n`,
    )
    add(files, `is/${n}-${is}/main.tf`, '')
    if (argument) add(files, 'main.tf', `module "m${n}" {\nsource = "./m${n}"\n${name} = ${argument}\n}\n`)
    if (override) add(files, 'override.tf', `variable "${name}" {\n${override}\n}\n`)
    if (set.tfvars) add(files, 'terraform.tfvars', `${name} = ${set.tfvars}\n`)
    if (set.auto) add(files, 'a.auto.tfvars', `${name} = ${set.auto}\n`)
    if (env) add(environment, `TF_VAR_${name}`, env)
    if (cli) add(environment, 'TF_CLI_ARGS', ` -var '${name}=${cli}'`)
    if (cliInit) add(environment, 'TF_CLI_ARGS_init', ` -var=${name}="${cliInit}"`)
  }
  return { files, environment, called: cases.map(({ is }, n) => `is/${n}-${is}`) }
}

async function read({ files, environment }: { files: HclFilesByPath; environment: HclFilesByPath }) {
  const scan = createRequirementScan({ client: 'tofu', defaultOrigin: DEFAULT_REGISTRIES.tofu })
  await scanRootRequirements({ tree: createTestSourceTree(files, environment), path: '' }, scan)
  return scan.requirements
}

describe('input variables', () => {
  it.each(Object.entries(CASES))('a variable gets the right value with %s', async (_, each) => {
    const root = createRoot([each])
    const needs = await read(root)
    expect([formatScanProblems(needs), [...needs.called]]).toEqual([[], expect.arrayContaining(root.called)])
  })

  it.runIf(hasPrograms('tofu'))('the real OpenTofu gives the test variables the same values', async () => {
    await using directory = await createTempDirectory()
    const { files, environment, called } = createRoot(Object.values(CASES))
    for (const [name, text] of Object.entries(expandInterpolationMarkers(files))) {
      await mkdir(dirname(join(directory.path, name)), { recursive: true })
      await writeFile(join(directory.path, name), text)
    }
    const env = { ...BASE_ENV, HOME: directory.path, ...environment }
    await promisify(execFile)(findPrograms('tofu')[0] ?? '', ['init', '-input=false', '-no-color'], {
      cwd: directory.path,
      env,
    })
    const { Modules } = JSON.parse(await readFile(join(directory.path, '.terraform/modules/modules.json'), 'utf8'))
    expect(Modules.map(({ Dir }: { Dir: string }) => Dir)).toEqual(expect.arrayContaining(called))
  })

  const doubled = `${'[for x in ['.repeat(30)}1${'] : [x, x]][0]'.repeat(30)}`
  it.each<[string, Omit<Case, 'is'>, string]>([
    ['does not fit its type', { declared: 'type = map(number)', env: '{ a = "x" }' }, 'var.v0 is invalid'],
    ['lacks an attribute', { declared: 'type = object({ a = string })', env: '{}' }, 'attribute is missing'],
    ['is not a valid expression', { declared: 'type = map(string)', env: '{} x' }, 'not valid HCL'],
    ['has an unknown type', { declared: 'type = future(string)', env: '{}' }, 'not understood'],
    ['is a set of objects', { declared: 'type = set(map(string))', env: '[{}, {}]' }, 'a set of objects'],
    ['may be in a -var-file', { declared: '', cli: "1' -var-file='x" }, '-var-file'],
    ['is huge', { declared: `type = ${'list('.repeat(30)}any${')'.repeat(30)}`, env: doubled }, 'too large'],
    ['depends on path.cwd', { declared: '', argument: '{ a = path.cwd }' }, 'path.cwd'],
  ])('a variable that %s is reported as unknown, even inside try()', async (_, each, reason) => {
    const needs = await read(createRoot([{ ...each, use: 'try(var.v.a, "x")', is: 'x' }]))
    expect(needs.problems).toMatchObject([{ kind: 'unknown', reason: expect.stringContaining(reason) }])
  })

  it("a variable's type is parsed from a string in .tf.json", async () => {
    const variable = { v: { type: 'object({ a = optional(string, "1") })', default: {} } }
    const text = JSON.stringify({ variable, module: { m: { source: 'a/b/c', version: '#{var.v.a}' } } })
    expect(listRemoteModuleCalls(await scanRequirements({ 'main.tf.json': text }))).toEqual(['a/b/c 1'])
  })

  it('-var in TF_CLI_ARGS passes any text, with any shell quoting', () => {
    fc.assert(
      fc.property(fc.string(), (text) => {
        const escaped = text.replace(/[\\"' ]/g, '\\$&')
        for (const word of [`'${text.replaceAll("'", `'"'"'`)}'`, `"${escaped}"`, escaped])
          expect(findVarInTfCliArgsEnv('v', new Map([['TF_CLI_ARGS', `-var v=${word} -var w=1`]]))).toBe(text)
      }),
    )
  })
})
