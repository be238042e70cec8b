import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { getTerraformFileKind } from '../../terraform/hcl/file-names.ts'
import {
  createRequirementScan,
  type InitRequirements,
  type RemoteModuleCall,
} from '../../terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../terraform/hcl/root-requirements.ts'
import { SourceTree } from '../../terraform/hcl/source-tree.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import type { Hostname } from '../../terraform/protocol/hostname.ts'
import { readSmallRegularFile } from '../prepare/declared-providers.ts'

const MAX_DIRECTORIES = 20_000
/** Marks the calls that come from `tfr:///` sources. */
export const TFR_PLACEHOLDER_HOST = 'tfr.invalid' as Hostname

/** The settings of a unit or stack, as far as they can be read without running anything. */
export interface TerragruntUnit {
  readonly directory: string
  /** Its remote sources, each with its `FILE:LINE`. Terragrunt downloads its own source without `init`. */
  readonly calls: readonly (Pick<RemoteModuleCall, 'source' | 'version'> & { readonly location: string })[]
  /** The local directories that it uses, such as that of its source. */
  readonly localDirectories: readonly string[]
  /** `InitRequirements.unitClients` of each unit that has a `tfr:///` source, or else of all units. */
  readonly clientsByUnit: readonly (readonly TerraformOrTofu[])[]
  /** It has a `tfr:///` source. */
  readonly usesDefaultRegistry: boolean
  /** The hosts of its `tfr://HOST/` sources. */
  readonly hosts: readonly string[]
  /** It or an earlier unit passes `TG_TF_DEFAULT_REGISTRY_HOST` to `get_env`. */
  readonly readsDefaultRegistry: boolean
  /** There are `.tf` files beside its `terragrunt.hcl`. */
  readonly hasModuleFiles: boolean
}

/** Reads the unit in a directory, and with `isRecursive` those below it. Terragrunt itself reports what is invalid. */
export async function readTerragruntUnits(
  directory: string,
  { isRecursive, env }: { isRecursive: boolean; env: NodeJS.ProcessEnv },
): Promise<TerragruntUnit[]> {
  const list = (path: string) => readdir(join(directory, path), { withFileTypes: true }).catch(() => undefined)
  let readsDefaultRegistry = false
  const tree = new SourceTree({
    list: async (path) => (await list(path))?.map(({ name }) => name).filter(isTerragruntFile),
    read(path) {
      const text = tryOrUndefined(() => readSmallRegularFile(join(directory, path)))
      readsDefaultRegistry ||= /get_env\(\s*"TG_TF_DEFAULT_REGISTRY_HOST/.test(text ?? '')
      return text
    },
    exists: (path) => existsSync(join(directory, path)),
    environment: new Map(Object.entries(env).flatMap(([name, value]) => (value === undefined ? [] : [[name, value]]))),
    location: { directory, workTree: findWorkTree(directory) },
  })
  const units: TerragruntUnit[] = []
  const paths = ['']
  for (const path of paths) {
    const entries = (await list(path)) ?? []
    const below = entries.filter((entry) => entry.isDirectory() && !/^(?:\.|node_modules$)/.test(entry.name))
    if (isRecursive && paths.length < MAX_DIRECTORIES) paths.push(...below.map(({ name }) => join(path, name)))
    if (!entries.some(({ name }) => isTerragruntFile(name))) continue
    const scan = createRequirementScan({ client: 'tofu', defaultOrigin: TFR_PLACEHOLDER_HOST })
    await scanRootRequirements({ tree, path }, scan).catch(() => undefined)
    const runs = listRuns(scan.requirements)
    const users = runs.filter(callsDefaultRegistry)
    const deciding = users.length > 0 ? users : runs.filter(({ unitClients }) => unitClients !== undefined)
    units.push({
      clientsByUnit: deciding.map(({ unitClients = [] }) => unitClients),
      usesDefaultRegistry: users.length > 0,
      hosts: scan.requirements.problems.flatMap(({ directHost }) => directHost ?? []),
      readsDefaultRegistry,
      directory: join(directory, path),
      localDirectories: Array.from(scan.requirements.called, (called) => join(directory, called)),
      calls: runs.flatMap((run) => listCalls(run, directory)),
      hasModuleFiles: entries.some(({ name }) => getTerraformFileKind(name) === 'module'),
    })
  }
  return units
}

function isTerragruntFile(name: string): boolean {
  return getTerraformFileKind(name)?.startsWith('terragrunt') ?? false
}

function listRuns(requirements: InitRequirements): InitRequirements[] {
  return [requirements, ...requirements.separate.flatMap(listRuns)]
}

function callsDefaultRegistry({ calls }: InitRequirements): boolean {
  return calls.some(({ source }) => source.startsWith(`${TFR_PLACEHOLDER_HOST}/`))
}

function listCalls({ calls }: InitRequirements, directory: string): TerragruntUnit['calls'] {
  return calls.map(({ source, version, file, line }) => ({
    source,
    version,
    location: `${join(directory, file)}:${line}`,
  }))
}

function findWorkTree(directory: string): string | undefined {
  if (existsSync(resolve(directory, '.git'))) return directory
  return dirname(directory) === directory ? undefined : findWorkTree(dirname(directory))
}
