import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { describe, expect, test } from 'vitest'
import type { ExecSession } from '../../src/client/exec/session.ts'
import { TerragruntClientFinder } from '../../src/client/exec/terragrunt-client.ts'
import { readTerragruntUnits, type TerragruntUnit } from '../../src/client/exec/terragrunt-units.ts'
import type { TerraformOrTofu } from '../../src/terraform/protocol/client-configuration.ts'
import { tempDirectoryWithFiles } from '../server/in-house/in-house-fixture.ts'

const unit = (clients: readonly TerraformOrTofu[], usesDefaultRegistry = true) =>
  ({ clientsByUnit: [clients] as TerragruntUnit['clientsByUnit'], usesDefaultRegistry }) as TerragruntUnit
const [PLAIN, TERRAFORM, UNKNOWN] = [unit([]), unit(['terraform']), unit(['terraform', 'tofu'])]
const CACHE = { TF_PLUGIN_CACHE_DIR: '/cache' }

/** OpenTofu is installed. `countCalls` says how often Terragrunt was asked for its version. */
async function createFinder(version: string, args: string, units: TerragruntUnit[], env: NodeJS.ProcessEnv = {}) {
  const PATH = resolve(await mkdtemp('bin-'))
  const script = `#!/bin/sh\necho >> "$PATH/calls"\necho 'terragrunt version ${version}'\n`
  for (const [name, text] of Object.entries({ terragrunt: script, tofu: '', calls: '' }))
    await writeFile(join(PATH, name), text, { mode: 0o755 })
  const session = { restoreEnvironment: (given) => given } as ExecSession
  const invocation = { program: 'terragrunt', args: args.split(' '), session, env: { ...env, PATH } }
  const countCalls = async () => (await readFile(join(PATH, 'calls'))).length
  return { finder: new TerragruntClientFinder(invocation, units), countCalls }
}

describe('the registry of tfr:///', () => {
  const VERSIONS = ['v0.99.1', 'v1.1.4', 'v1.1.5', 'v1.2.0-rc1', 'v1.2.2', 'v1.2.3', 'v1.3.0-rc1', '1.10.0', 'latest']

  // One word for each of the versions. A question mark means that the units' client is unknown.
  test.each<[string, TerragruntUnit[], NodeJS.ProcessEnv, string]>([
    ['run --all', [TERRAFORM], {}, 'tofu tofu tofu tofu tofu tf tf tf unknownVersion'],
    ['run --all', [PLAIN], CACHE, 'tf tf tf tf tofu tofu tofu tofu unknownVersion'],
    ['run --all --no-auto-provider-cache-dir', [PLAIN], {}, 'tf tf tf tf tofu tofu tofu tofu unknownVersion'],
    ['run --all --tf-path terraform', [PLAIN], CACHE, 'tf tf tf tf tofu tf tf tf unknownVersion'],
    ['run --all --provider-cache', [PLAIN], CACHE, 'tf tf tofu tofu tofu tofu tofu tofu unknownVersion'],
    ['run --all', [PLAIN, TERRAFORM], {}, 'tofu tofu tofu tofu tofu ? ? ? unknownVersion'],
    ['run --all', [UNKNOWN], {}, 'tofu tofu tofu tofu tofu ? ? ? unknownVersion'],
    [
      'run --all --source tfr:///a/b/c',
      [PLAIN, unit(['terraform'], false)],
      {},
      'tofu tofu tofu tofu tofu ? ? ? unknownVersion',
    ],
  ])('follows the version of Terragrunt for %s with %j and %j', async (args, units, env, expected) => {
    const found: string[] = []
    for (const version of VERSIONS) {
      const { finder } = await createFinder(version, args, units, env)
      found.push((await finder.findForRegistry())?.replace('terraform', 'tf') ?? '?')
    }
    expect(found.join(' ')).toBe(expected)
  })

  test.each<[string, TerragruntUnit[], NodeJS.ProcessEnv, string | undefined]>([
    ['init', [TERRAFORM], CACHE, 'terraform'],
    ['init', [UNKNOWN], {}, undefined],
    ['run --all', [], {}, 'tofu'],
    ['run --all', [PLAIN, unit(['tofu']), unit(['terraform'], false)], {}, 'tofu'],
    ['run --all --tf-path terraform', [PLAIN, UNKNOWN], {}, 'terraform'],
    ['run --all --tf-path terraform --provider-cache', [PLAIN], CACHE, 'terraform'],
    ['run --all --config other.hcl', [PLAIN], {}, undefined],
  ])('needs no version where all versions agree, as for %s with %j and %j', async (args, units, env, expected) => {
    const { finder, countCalls } = await createFinder('latest', args, units, env)
    expect([await finder.findForRegistry(), await countCalls()]).toEqual([expected, 0])
  })

  const TFR = 'terraform {\n  source = "tfr:///a/b/c?version=1.0.0"\n}\n'
  const BINARY = 'terraform_binary = "terraform"\n'

  test.each([
    ['agree', TFR + BINARY, TFR + BINARY, 'terraform'],
    ['differ', TFR + BINARY, TFR, undefined],
    ['differ, but only one has such a source', BINARY, TFR, 'tofu'],
    ['agree, and have no such source that can be read', BINARY, BINARY, 'terraform'],
  ])("follows each of a stack's units, if they %s", async (_, first, second, expected) => {
    const block = (name: string) => `unit "${name}" {\n  source = "../${name}"\n  path = "${name}"\n}\n`
    const stack = { 'live/terragrunt.stack.hcl': block('a') + block('b') }
    const directory = await tempDirectoryWithFiles({ ...stack, 'a/terragrunt.hcl': first, 'b/terragrunt.hcl': second })
    const units = await readTerragruntUnits(join(directory, 'live'), { isRecursive: true, env: {} })
    const { finder } = await createFinder('v1.2.4', 'stack run init', units)
    expect(await finder.findForRegistry()).toBe(expected)
  })
})

test.each([
  ['v1.1.3', PLAIN, 'terraform', 1],
  ['v1.1.4', PLAIN, 'tofu', 1],
  ['latest', PLAIN, 'tofu', 1],
  ['v1.2.4', TERRAFORM, 'terraform', 0],
])('the token for Terragrunt %s and %j comes from the files of %s', async (version, unit, expected, calls) => {
  const { finder, countCalls } = await createFinder(version, 'init', [unit])
  await finder.findForCredentials()
  expect([await finder.findForCredentials(), await countCalls()]).toEqual([expected, calls])
})
