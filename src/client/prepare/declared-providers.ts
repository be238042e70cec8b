import { readFileSync, statSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { scanWithinBudget } from '../../terraform/hcl/budgeted-scan.ts'
import { getTerraformFileKind } from '../../terraform/hcl/file-names.ts'
import { createRequirementScan } from '../../terraform/hcl/requirement-scan.ts'
import { scanRootModule } from '../../terraform/hcl/root-module.ts'
import { SourceTree } from '../../terraform/hcl/source-tree.ts'
import { DEFAULT_REGISTRIES } from '../../terraform/protocol/default-registry.ts'
import type { ProviderAddress } from '../../terraform/protocol/provider-address.ts'
import type { ParsedInitCommand } from './init-command.ts'

const MAX_FILE_BYTES = 1_000_000

export interface DeclaredProviders {
  readonly addresses: readonly ProviderAddress[]
  /** True if a module that is not local may need others. */
  readonly mayBeMore: boolean
}

/** The providers that a root module and its local modules require. The client reports unreadable files. */
export async function readDeclaredProviders(
  init: ParsedInitCommand,
  env: NodeJS.ProcessEnv,
): Promise<DeclaredProviders> {
  const { client } = init
  const scan = createRequirementScan({ client, defaultOrigin: DEFAULT_REGISTRIES[client] })
  const root = { tree: createLocalSourceTree(init, env), path: '' }
  await scanWithinBudget(root, scan, () => scanRootModule(root, scan))
  const { providers, calls, problems } = scan.requirements
  return {
    addresses: providers.map(({ source }) => source),
    mayBeMore: calls.length > 0 || problems.some(({ kind }) => kind === 'unknown'),
  }
}

/** The configuration files in and around the root module. `env` has the variables that the client got. */
export function createLocalSourceTree({ directory, argv }: ParsedInitCommand, env: NodeJS.ProcessEnv): SourceTree {
  // Sources and versions may be computed from variables, which may also be on the command line.
  const args = [env.TF_CLI_ARGS_init ?? '', ...argv.slice(1).map((word) => JSON.stringify(word))].join(' ')
  const variables = Object.entries({ ...env, TF_CLI_ARGS_init: args })
  return new SourceTree({
    list: async (path) => (await readdir(join(directory, path)).catch(() => undefined))?.filter(getTerraformFileKind),
    read: (path) => tryOrUndefined(() => readSmallRegularFile(join(directory, path))),
    environment: new Map(variables.flatMap(([name, value]) => (value === undefined ? [] : [[name, value]]))),
  })
}

/**
 * Undefined unless it is a regular file of the size of a configuration.
 * @throws plain system errors
 */
export function readSmallRegularFile(file: string): string | undefined {
  // A pipe can be read only once, and that must be for the client.
  const found = statSync(file)
  return found.isFile() && found.size <= MAX_FILE_BYTES ? readFileSync(file, 'utf8') : undefined
}
