import { getBlocksOfType } from '../hcl-body.ts'
import type { InitEnvironment } from '../init-environment.ts'
import { createRequirementLocation, type RequirementScan } from '../requirement-scan.ts'
import { useRunnerVariable } from '../runner-variables.ts'
import type { SourceTree } from '../source-tree.ts'
import { asHclBoolean, asHclNumber, createHclObject, type HclObjectValue, type HclValue } from '../value.ts'
import { createWithheldTfVarError, WITHHELD_TF_VAR_VALUE } from '../withheld-tf-var.ts'
import { evaluateTerragruntArgument, mergeLayerValues, type TerragruntConfigLayer } from './layers.ts'

const MERGED_DEFAULT_WARNING = {
  kind: 'unknown',
  isWarning: true,
  reason: "this feature's default is merged with that of a deep include, as Terragrunt does only since 1.2.4",
  remedy: 'If you run an older version, and a source needs the included part, write the whole default here.',
} as const

/** The `feature` object of the last layer. */
export function createTerragruntFeatures(
  layers: readonly TerragruntConfigLayer[],
  environment: InitEnvironment | undefined,
): HclObjectValue {
  const names = layers.flatMap(({ body }) => getBlocksOfType(body, 'feature')).map(({ labels: [name = ''] }) => name)
  const evaluate = (name: string) => {
    const merged = mergeLayerValues(layers, (layer) => findDefault(layer, name)) ?? null
    return applyEnvironment(name, merged, environment)
  }
  return new Map(names.map((name) => [name, () => createHclObject({ value: () => evaluate(name) })]))
}

/** Warns of each default that may merge with that of an include, which older versions of Terragrunt replace. */
export function warnOfMergedFeatures(
  tree: SourceTree,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): void {
  const merging = new Set<string>()
  for (const { path, body, isDeep } of layers) {
    for (const block of getBlocksOfType(body, 'feature')) {
      const [name = ''] = block.labels
      // It is not evaluated, because it may read a secret that no source needs.
      const mayBeCollection = typeof block.body.attributes.get('default')?.value === 'object'
      if (mayBeCollection && merging.has(name)) {
        const location = createRequirementLocation({ tree, path }, block.line, scan)
        scan.requirements.problems.push({ ...location, ...MERGED_DEFAULT_WARNING })
      }
      if (mayBeCollection && isDeep) merging.add(name)
    }
  }
}

function findDefault(layer: TerragruntConfigLayer, name: string): HclValue | undefined {
  const block = getBlocksOfType(layer.body, 'feature').findLast(({ labels }) => labels[0] === name)
  return block && evaluateTerragruntArgument(layer, 'default', block.body)
}

/** A value from the environment gets the type of the default. */
function applyEnvironment(name: string, fallback: HclValue, environment: InitEnvironment | undefined): HclValue {
  useRunnerVariable('TG_FEATURE')
  const flags = (environment?.get('TG_FEATURE') ?? environment?.get('TERRAGRUNT_FEATURE'))?.split(',') ?? []
  const given = flags
    .findLast((flag) => flag.trim().startsWith(`${name}=`))
    ?.replace(/^[^=]*=/, '')
    .trim()
  if (given === undefined) return fallback
  if (given === WITHHELD_TF_VAR_VALUE) throw createWithheldTfVarError('TG_FEATURE')
  if (typeof fallback === 'boolean') return asHclBoolean(given)
  if (typeof fallback === 'number') return asHclNumber(given)
  return given
}
