import { execFile } from 'node:child_process'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import type { InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { findPrograms } from '../../clients.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { BASE_ENV } from '../../programs.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import {
  expandInterpolationMarkers,
  formatScanProblems,
  type HclFilesByPath,
  listInitRuns,
  listRemoteModuleCalls,
  scanRequirements,
} from './scan-fixture.ts'

const UNIT = 'live/app/terragrunt.hcl'
const block = (head: string, ...lines: string[]) => `${head} {\n${lines.join('\n')}\n}\n`
const heredoc = (...lines: string[]) => `<<-TEXT\n${lines.join('\n')}\nTEXT\n`
const provider = (name: string, ...lines: string[]) => block(`provider "${name}"`, ...lines)
const requires = (...lines: string[]) => block('terraform', block('required_providers', ...lines))
const generate = (path: string, contents: string, ...more: string[]) =>
  block(`generate "${path}"`, `path = "${path}"`, `contents = ${contents}`, ...(more.length > 0 ? more : [OVERWRITE]))
const include = (...more: string[]) => block('include "root"', 'path = find_in_parent_folders("root.hcl")', ...more)
const source = (...more: string[]) => block('terraform', 'source = "../../modules//app"', ...more)
const OVERWRITE = 'if_exists = "overwrite"'
/** Terragrunt evaluates this, and `warm` does not. */
const UNKNOWN = 'get_platform()'

/** What each run of `init` installs. */
function installed(needs: InitRequirements): string[] {
  const runs = listInitRuns(needs).map((run) => [
    ...run.providers.map(({ source, constraint = '' }) => `${source.type} ${constraint}`.trim()),
    ...run.locked.map(({ address, version }) => `${address.type} locked ${version}`),
    ...listRemoteModuleCalls({ ...run, separate: [] }),
  ])
  return runs.map((items) => [...new Set(items)].sort().join(', ')).filter((run) => run !== '')
}

/** Runs `init` with the real Terragrunt. `client` is the body of a script, which may write to `$OUT`. */
async function runTerragrunt(files: HclFilesByPath, client: string): Promise<HclFilesByPath> {
  await using directory = await createTempDirectory()
  const at = (path: string) => join(directory.path, path)
  const script = `#!/bin/sh\n[ "$1" = init ] || exec echo OpenTofu v1.10.0\n${client}\n`
  for (const [path, text] of Object.entries({ ...expandInterpolationMarkers(files), tofu: script })) {
    await mkdir(dirname(at(path)), { recursive: true })
    await writeFile(at(path), text, { mode: 0o755 })
  }
  const env = {
    ...BASE_ENV,
    HOME: directory.path,
    OUT: at('out'),
    TG_TF_PATH: at('tofu'),
    TG_NO_AUTO_PROVIDER_CACHE_DIR: 'true',
  }
  await mkdir(env.OUT)
  await promisify(execFile)(findPrograms('terragrunt')[0] ?? '', ['run', '--non-interactive', '--', 'init'], {
    cwd: at(dirname(UNIT)),
    env,
  })
  const written: Record<string, string> = {}
  for (const entry of await readdir(env.OUT, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    if (entry.isFile() && !entry.name.startsWith('terragrunt.'))
      written[relative(env.OUT, path)] = await readFile(path, 'utf8')
  }
  return written
}

describe('the files in which Terragrunt runs init', () => {
  const cases: [string, HclFilesByPath, string][] = [
    [
      'the generate attribute, from a file with an include',
      {
        'root.hcl': generate('a.tf', heredoc(provider('a', `os = "#{${UNKNOWN}}"`))),
        'live/common.hcl': block('include', 'path = "../root.hcl"') + generate('b.tf', heredoc(provider('b'))),
        [UNIT]: 'generate = read_terragrunt_config(find_in_parent_folders("common.hcl")).generate\n',
      },
      'a, b',
    ],
    [
      'templatefile, with unknown variables in settings',
      {
        'live/app/v.tftpl': `${provider('a', 'os = #{jsonencode(os)}')}${requires('%{ for name, v in pins ~}', '#{name} = { version = "#{v}" }', '%{ endfor ~}')}`,
        [UNIT]: generate('v.tf', `templatefile("v.tftpl", { os = ${UNKNOWN}, pins = { a = "1.0.0", b = "2.0.0" } })`),
      },
      'a 1.0.0, b 2.0.0',
    ],
    [
      'directives after settings with braces, heredocs and comments',
      {
        [UNIT]: generate(
          'v.tf',
          heredoc(
            provider(
              'a',
              `x = "{ \\" $#{lower("}")}" # { #{${UNKNOWN}}`,
              `y = <<Y\n{ #{${UNKNOWN}}\nY`,
              `/* { */ #{${UNKNOWN}} = 1`,
              block('b', `%{ if ${UNKNOWN} != "" }`, 'version = 1', '%{ endif }'),
            ),
            requires(
              'a = "1.0.0"',
              '  %{~ if true ~}',
              '  b = "2.0.0"',
              '  %{~ else ~}',
              '  c = "3.0.0"',
              '  %{~ endif ~}',
            ),
            '# %{ if true }',
            provider('d', '%{ if true }', 'version = "#{4}.0.0"', '%{ endif }'),
            '# %{ endif }',
          ),
        ),
      },
      'a 1.0.0, b 2.0.0, d 4.0.0',
    ],
    [
      'texts that are joined from locals',
      {
        [UNIT]:
          block(
            'locals',
            `a = ${heredoc(provider('a', `alias = "#{${UNKNOWN}}"`), provider('a'))}`,
            'names = ["b", "c"]',
          ) +
          generate(
            'v.tf',
            `join("\\n", [trimspace(local.a), join("", [for n in local.names : "resource \\"#{n}_x\\" \\"#{${UNKNOWN}}\\" {}\\n"])])`,
          ),
      },
      'a, b, c',
    ],
    [
      'the JSON syntax',
      {
        [UNIT]:
          generate(
            'a.tf.json',
            `jsonencode({ provider = { a = [{ version = "1.0.0", os = ${UNKNOWN} }] }, locals = { os = ${UNKNOWN} } })`,
            OVERWRITE,
            'disable_signature = true',
          ) +
          generate(
            'b.tf.json',
            heredoc(`{"provider": {"b": {"os": "#{${UNKNOWN}}", "x": #{jsonencode(${UNKNOWN})}}}}`),
            OVERWRITE,
            'disable_signature = true',
          ),
      },
      'a 1.0.0, b',
    ],
    [
      'if_exists, disable, if_disabled and remote_state',
      {
        ...Object.fromEntries(['a', 'b', 'c', 'd', 'e'].map((name) => [`modules/app/${name}.tf`, provider(name)])),
        'live/app/f.tf': provider('f'),
        [UNIT]: [
          source(),
          generate('a.tf', heredoc(provider('g')), OVERWRITE, 'comment_prefix = "// "'),
          generate('b.tf', heredoc(provider('x')), 'if_exists = "skip"'),
          generate('./f.tf', heredoc(provider('y')), 'if_exists = "skip"'),
          generate('h.tf', heredoc(provider('h')), 'if_exists = "skip"', 'disable = false'),
          generate('c.tf', heredoc(provider('z')), OVERWRITE, 'disable = "true"'),
          generate('d.tf', '""', OVERWRITE, 'disable = true', 'if_disabled = "remove"'),
          block(
            'remote_state',
            'backend = "local"',
            'config = { path = "s" }',
            `generate = { path = "e.tf", ${OVERWRITE} }`,
          ),
        ].join(''),
      },
      'b, c, f, g, h',
    ],
    [
      'a block that replaces an included one',
      {
        'root.hcl': generate('a.tf', heredoc(provider('x'))) + generate('b.tf', heredoc(provider('b'))),
        [UNIT]: include('merge_strategy = "deep"') + generate('a.tf', heredoc(provider('a'))),
      },
      'a, b',
    ],
    [
      'subdirectories that are copied, merged and generated into',
      {
        'modules/app/main.tf': block('module "m"', 'source = "./sub"'),
        'modules/app/sub/a.tf': provider('a'),
        'modules/app/sub/b.tf': provider('x'),
        'live/app/sub/b.tf': provider('b') + block('module "m"', 'source = "../extra"'),
        'live/app/extra/main.tf': provider('c'),
        [UNIT]: source() + generate('sub/d.tf', heredoc(provider('d'))),
      },
      'a, b, c, d',
    ],
    [
      'exclude_from_copy',
      {
        'modules/app/a.tf': provider('a'),
        'modules/app/old.tf': provider('x'),
        'live/app/a.tf': provider('y'),
        'live/app/b.tf': provider('b'),
        'live/app/local_1.tf': provider('z'),
        [UNIT]: source('exclude_from_copy = ["a.tf", "*o*c*a*l*_*", "app/old.tf"]'),
      },
      'a, b',
    ],
    [
      'a generated lock file, variable file and module call',
      {
        'live/app/main.tf': `variable "v" {}\n${block('module "a"', 'source = "a/b/c"', 'version = var.v')}`,
        [UNIT]: [
          generate(
            '.terraform.lock.hcl',
            heredoc(block('provider "registry.terraform.io/hashicorp/a"', 'version = "#{1}.0.0"')),
          ),
          generate('x.auto.tfvars', heredoc(`os = "#{${UNKNOWN}}"`, 'v = "#{2}.0.0"')),
          generate(
            'm.tf',
            heredoc(
              'locals { v = "#{3}.0.0" }',
              block('module "b"', 'source = "a/b/#{"d"}"', 'version = local.v', `os = [\n"#{${UNKNOWN}}"]`),
            ),
          ),
        ].join(''),
      },
      'a locked 1.0.0, a/b/c 2.0.0, a/b/d 3.0.0',
    ],
    [
      'a parent directory with only subdirectories as its source',
      {
        'shared/net/main.tf': provider('b'),
        'live/app/main.tf': provider('a') + block('module "net"', 'source = "./shared/net"'),
        [UNIT]: block('terraform', 'source = "../../"'),
      },
      'a, b',
    ],
    [
      'only generated files, over a source without configuration',
      { 'modules/app/policies/read.json': '{}', [UNIT]: source() + generate('a.tf', heredoc(provider('a'))) },
      'a',
    ],
  ]

  it.each(cases)('the scan finds the requirements of a Terragrunt unit that uses %s', async (_, files, expected) => {
    const needs = await scanRequirements(files, dirname(UNIT))
    expect([installed(needs), needs.problems.filter(({ isWarning }) => !isWarning)]).toEqual([[expected], []])
  })

  it.runIf(hasPrograms('terragrunt')).each(cases)(
    'the real Terragrunt produces the same requirements for a unit that uses %s',
    async (_, files, expected) => {
      const needs = await scanRequirements(await runTerragrunt(files, 'cp -R . "$OUT"'))
      expect([installed(needs), needs.problems]).toEqual([[expected], []])
    },
  )
})

it('a source without configuration is missing if the unit adds none, because its path is probably incomplete', async () => {
  const files = { 'modules/app/net/main.tf': provider('a'), [UNIT]: source() }
  expect((await scanRequirements(files, dirname(UNIT))).problems).toMatchObject([{ kind: 'missing' }])
})

it("a generated file can call a local module by its absolute path, even if the unit's source is remote", async () => {
  const call = generate('m.tf', heredoc(block('module "m"', 'source = "#{get_repo_root()}//modules/app"')))
  const files = { 'modules/app/main.tf': provider('a') }
  const local = await scanRequirements({ ...files, [UNIT]: call }, dirname(UNIT))
  expect([installed(local), local.problems]).toEqual([['a'], []])
  const remote = await scanRequirements(
    { ...files, [UNIT]: call + block('terraform', 'source = "github.com/a/b"') },
    dirname(UNIT),
  )
  expect(remote.called).toContain('modules/app')
})

describe('a variable of a Terragrunt unit', () => {
  const extra = (name: string, commands: string, ...lines: string[]) =>
    block(`extra_arguments "${name}"`, `commands = ${commands}`, ...lines)
  const common = {
    'modules/app/main.tf': `variable "v" {\n  type = object({ a = string, b = string })\n}\n${block('module "m"', 'source = "./#{var.v.a}#{var.v.b}"')}`,
    'modules/app/right/main.tf': '',
    'live/app/right.tfvars': 'v = { a = "ri", b = "ght" }',
    'root.hcl': 'inputs = { v = { a = "ri", b = "wrong" } }\n',
  }
  const wrong = { 'live/app/terraform.tfvars': 'v = { a = "wrong", b = "" }' }
  const text = '{ a = \\"ri\\", b = \\"ght\\" }'
  const cases: [string, HclFilesByPath][] = [
    [
      'inputs that are merged deeply',
      { [UNIT]: `${include('merge_strategy = "deep"') + source()}inputs = { v = { b = "ght" } }\n` },
    ],
    [
      'env_vars rather than inputs',
      { [UNIT]: include() + source(extra('e', '["init"]', `env_vars = { TF_VAR_v = "${text}" }`)) },
    ],
    [
      '-var rather than a file',
      { ...wrong, [UNIT]: source(extra('e', '["init"]', `arguments = ["-var", "v=${text}"]`)) },
    ],
    [
      '-var in env_vars rather than a file',
      { ...wrong, [UNIT]: source(extra('e', '["init"]', `env_vars = { TF_CLI_ARGS_init = "-var 'v=${text}'" }`)) },
    ],
    [
      '-var beside unknown arguments that begin differently',
      {
        [UNIT]: source(extra('e', '["init"]', `arguments = ["-var=v=${text}", "-backend-config=path=#{${UNKNOWN}}"]`)),
      },
    ],
    [
      '-var-file',
      { ...wrong, [UNIT]: source(extra('e', '["init"]', 'arguments = ["-var=v=1", "-var-file=right.tfvars"]')) },
    ],
    [
      'the last variable file that init gets',
      {
        ...wrong,
        [UNIT]: source(
          extra('e', '["init"]', 'optional_var_files = ["#{get_terragrunt_dir()}/right.tfvars", "none.tfvars"]'),
          extra('f', 'get_terraform_commands_that_need_vars()', 'arguments = ["-var=v=1"]'),
        ),
      },
    ],
  ]

  it.each(cases)("a Terragrunt unit's variable gets its value from %s", async (_, files) => {
    const needs = await scanRequirements(
      { ...common, ...files, 'live/app/right.tfvars.redacted': common['live/app/right.tfvars'] },
      dirname(UNIT),
    )
    expect([needs.called.has('modules/app/right'), needs.problems]).toEqual([true, []])
  })

  it.runIf(hasPrograms('terragrunt', 'tofu')).each(cases)(
    "the real Terragrunt also takes the variable's value from %s",
    async (_, files) => {
      const { log } = await runTerragrunt({ ...common, ...files }, `'${findPrograms('tofu')[0]}' "$@" > "$OUT/log"`)
      expect(log).toContain('m in right')
    },
  )
})

describe('unknown values in a Terragrunt unit', () => {
  const read = (text: string, files: HclFilesByPath = {}) => scanRequirements({ [UNIT]: text, ...files }, dirname(UNIT))
  const when = (test: string, ...lines: string[]) => `%{ if ${test} }\n${lines.join('\n')}\n%{ endif }`
  const locals = block('locals', `os = ${UNKNOWN}`)

  it.each([
    [
      'exclude each other',
      [when('local.os == "a"', requires('a = "1.0.0"')), when('local.os == "b"', requires('a = "2.0.0"'))],
      ['a 1.0.0', 'a 2.0.0'],
    ],
    [
      'negate each other',
      [when('local.os == "a"', provider('a')), when('!(local.os == "a")', provider('b'))],
      ['a', 'b'],
    ],
    [
      'would make the file invalid together',
      [requires(when('contains(["a"], local.os)', 'a = "1.0.0"'), when('contains(["b"], local.os)', 'a = "2.0.0"'))],
      ['a 1.0.0', 'a 2.0.0'],
    ],
  ])('each possible generated file is scanned for unknown conditions that %s', async (_, lines, expected) => {
    const needs = await read(locals + generate('v.tf', heredoc(...lines)))
    expect([installed(needs), needs.problems]).toEqual([expected, []])
  })

  it('an unknown value in a loop over provider blocks or in format() causes no problem', async () => {
    const loop = heredoc(`%{ for os in split(",", ${UNKNOWN}) }`, provider('a', 'alias = "#{os}"'), '%{ endfor }')
    const needs = await read(
      generate('a.tf', loop) + generate('b.tf', `format(${heredoc(provider('b', 'os = "%s"'))}, ${UNKNOWN})`),
    )
    expect([installed(needs), needs.problems]).toEqual([['a, b', 'b'], []])
  })

  it('a generate block with an unknown disable flag is scanned both enabled and disabled', async () => {
    const pin = generate('v.tf', heredoc(requires('a = "1.0.0"')), `disable = ${UNKNOWN} == "a"`)
    expect(installed(await read(pin, { 'live/app/main.tf': provider('a') }))).toEqual(['a', 'a 1.0.0'])
  })

  it('with -upgrade, both the locked version and the unlocked requirement are reported', async () => {
    const needs = await read(
      block('terraform', block('extra_arguments "u"', 'commands = ["init"]', 'arguments = ["-upgrade"]')),
      {
        'live/app/main.tf': provider('a'),
        'live/app/.terraform.lock.hcl': block('provider "registry.terraform.io/hashicorp/a"', 'version = "1.0.0"'),
      },
    )
    expect(installed(needs)).toEqual(['a locked 1.0.0', 'a'])
  })

  const many = Array.from({ length: 7 }, (_, n) => when(`get_env("E${n}") == ""`, provider(`p${n}`)))
  it.each([
    [`generate = ${UNKNOWN}`, 'the generate attribute cannot be evaluated: it calls get_platform()'],
    [generate('v.tf', UNKNOWN), 'the generate block "v.tf" cannot be evaluated'],
    [generate('v.tf', heredoc(requires(`a = { version = "#{${UNKNOWN}}" }`))), 'it calls get_platform()'],
    [generate('v.tf', heredoc(provider('a', `version = "#{${UNKNOWN}}"`))), 'it calls get_platform()'],
    [generate('v.tf', heredoc(provider(`#{${UNKNOWN}}`))), 'it calls get_platform()'],
    [generate('v.tf', heredoc(block('module "m"', `source = "#{${UNKNOWN}}"`))), 'it calls get_platform()'],
    [generate('v.tf.json', `jsonencode({ provider = { a = { version = ${UNKNOWN} } } })`), 'it calls get_platform()'],
    [
      generate('v.tf', heredoc(requires(`%{ for name in ${UNKNOWN} }`, '#{name}', '%{ endfor }'))),
      'it calls get_platform()',
    ],
    [generate('.terraform.lock.hcl', UNKNOWN), 'it calls get_platform()'],
    [generate('/elsewhere/v.tf', '""'), 'outside the unit'],
    [generate('v.tf', heredoc(...many)), 'more than 64 outcomes'],
    [block('locals', 'a = "#{local.a}#{local.a}"') + generate('v.tf', 'local.a'), 'cannot be evaluated'],
    [block('terraform', `exclude_from_copy = [${UNKNOWN}]`), 'exclude_from_copy cannot be evaluated'],
    [
      block('terraform', block('before_hook "h"', 'commands = ["init"]', 'execute = ["cp", "../v.tf", "."]')),
      'the hook "h"',
    ],
  ])(
    'a Terragrunt setting that cannot be evaluated is reported as unknown, not as invalid: %j',
    async (text, reason) => {
      const needs = await read(text)
      expect([...new Set(formatScanProblems(needs))]).toEqual([expect.stringContaining(reason)])
      expect(needs.problems.every(({ kind }) => kind === 'unknown')).toBe(true)
    },
  )

  const backend = (settings: string) => block('remote_state', 'backend = "local"', `generate = ${settings}`)
  it.each([
    [generate('v.tf', heredoc(provider('a', `#{${UNKNOWN}}`))), 'a line of a provider or resource'],
    [generate('v.tf', heredoc(provider('a', `#{${UNKNOWN}} = "1.0.0"`))), 'a line of a provider or resource'],
    [generate('v.tf', heredoc(block('resource "a_b" "c"', `#{${UNKNOWN}}`))), 'a line of a provider or resource'],
    [backend(UNKNOWN), 'remote_state.generate'],
    [backend(`{ path = ${UNKNOWN}, ${OVERWRITE} }`), 'remote_state.generate'],
    [`remote_state = ${UNKNOWN}`, 'remote_state.generate'],
  ])('an unknown value that rarely affects init gets a warning: %j', async (text, what) => {
    const { problems } = await read(`\n${text}`)
    expect(problems).toMatchObject([{ file: UNIT, line: 2, isWarning: true, reason: expect.stringContaining(what) }])
  })

  it.each([
    generate('v.tf', heredoc(provider('a', `os = "#{${UNKNOWN}}"`, block('tags', `#{${UNKNOWN}}`)))),
    backend(`{ path = ${UNKNOWN}, if_exists = "skip" }`),
  ])('an unknown value that cannot affect init gets no warning: %j', async (text) => {
    expect((await read(text)).problems).toEqual([])
  })

  it('an invalid generated file is reported as invalid, even if it has an unknown value', async () => {
    const needs = await read(generate('v.tf', heredoc(provider('a', `os = "#{${UNKNOWN}}"`), provider('a'))))
    expect(needs.problems).toMatchObject([{ kind: 'invalid', file: `${UNIT} (generated v.tf)`, line: 5 }])
  })

  it.each([
    [include(), 'Add the missing file'],
    [block('include', 'path = "gone.hcl"'), 'Add the missing file'],
    [block('terraform', 'source = get_env("FROM")'), '--env FROM=VALUE'],
    [block('terraform', 'source = local.typo'), 'Check the expression'],
  ])('a Terragrunt evaluation problem comes with a specific remedy: %j', async (text, remedy) => {
    expect((await read(text)).problems).toMatchObject([{ remedy: expect.stringContaining(remedy) }])
  })
})
