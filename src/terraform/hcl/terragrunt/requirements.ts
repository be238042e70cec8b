import { posix } from 'node:path'
import { joinPosixPath } from '../../../base/posix-path.ts'
import type { TerraformOrTofu } from '../../protocol/client-configuration.ts'
import { DEFAULT_REGISTRIES, findClientByDefaultRegistry } from '../../protocol/default-registry.ts'
import { getTerraformFileKind, type TerraformFileKind } from '../file-names.ts'
import { getBlocksOfType, type HclBlock, type HclBody } from '../hcl-body.ts'
import { evaluateSource } from '../init-environment.ts'
import { type CalledModuleScanner, type EvaluatedModuleCall, followModuleCall } from '../module-requirements.ts'
import {
  createRequirementLocation,
  evaluateHclOrReportProblem,
  evaluateHclStringArgument,
  forkRequirementScan,
  parseScannedFileOrReport,
  type RequirementScan,
} from '../requirement-scan.ts'
import { scanRootModule } from '../root-module.ts'
import { getSourceTreeParentPath, joinSourceTreePath, type SourceDirectory } from '../source-tree.ts'
import { HclNotConstantError, tryEvaluateHcl } from '../value.ts'
import { reportHooksThatMayEditConfig } from './arguments.ts'
import { warnOfMergedFeatures } from './features.ts'
import { TerragruntFile } from './file.ts'
import type { GeneratedTerragruntValues, TerragruntContext } from './functions.ts'
import { TerragruntInitScanner } from './init.ts'
import { evaluateTerragruntArgument, findTerragruntArgumentOrBlock, type TerragruntConfigLayer } from './layers.ts'
import { parseTerragruntFile } from './syntax.ts'
import { warnOfUnknownTerragruntNames } from './unknown-names.ts'

const SOURCE_VARIABLES = ['TG_SOURCE', 'TG_SOURCE_MAP', 'TERRAGRUNT_SOURCE', 'TERRAGRUNT_SOURCE_MAP']
const FILE_PREFIX = /^file::?(?:\/\/)?/
const SHADOWED_JSON_WARNING = {
  kind: 'unknown',
  isWarning: true,
  reason: 'only the terragrunt.hcl beside this file is read, although Terragrunt before 1.2.3 may read this one',
  remedy: 'Remove one of the two files.',
} as const

/** How a stack generates a unit or another stack. */
export interface StackGeneration {
  readonly values: GeneratedTerragruntValues
  /** Where its files were copied from. */
  readonly source: SourceDirectory
  /** Its `autoinclude` blocks, which override its own file. */
  readonly overrides: readonly TerragruntConfigLayer[]
  /** It comes from a package, or from a stack that does. */
  readonly isFetched: boolean
}

/** Reads a Terragrunt unit: the module that it names, with the files that Terragrunt adds to it. */
export async function scanTerragruntUnit(
  unit: SourceDirectory,
  scan: RequirementScan,
  generated?: StackGeneration,
): Promise<void> {
  const { tree } = unit
  const own = await openTerragruntFile(unit, 'terragruntUnit', scan, generated)
  if (own === undefined) return await scanRootModule(unit, scan)
  const at = ({ path }: TerragruntConfigLayer, line: number) => createRequirementLocation({ tree, path }, line, scan)
  const withIncludes = (file: TerragruntFile) => [...file.includes.flatMap((block) => include(file, block) ?? []), file]
  const include = (file: TerragruntFile, block: HclBlock) =>
    evaluateHclOrReportProblem('the include block', at(file, block.line), scan, () => {
      const { path } = file.included(block)
      if (getTerraformFileKind(posix.basename(path)) === 'terragruntUnit') {
        const parent = getSourceTreeParentPath(path)
        scan.requirements.called.add(parent)
        if (tree.absolute(unit.path).startsWith(posix.join(tree.absolute(parent), '/')))
          scan.requirements.parents.add(parent)
      }
      return file.layersOf(block)
    })
  const auto = await openTerragruntFile(unit, 'terragruntUnitAutoinclude', scan, generated)
  const layers = [...withIncludes(own), ...(auto ? withIncludes(auto) : (generated?.overrides ?? []))]
  const given = (name: string) => tree.files.environment?.get(name)
  for (const name of SOURCE_VARIABLES.filter(given)) {
    const reason = `${name} can replace the source of this unit, and is not applied`
    scan.requirements.problems.push({ ...at(own, 1), kind: 'unknown', reason })
  }
  scan.requirements.unitClients = listConfiguredClients(layers, given('TG_TF_PATH') || given('TERRAGRUNT_TFPATH'))
  for (const client of scan.requirements.unitClients) scan.requirements.clients.add(client)
  reportHooksThatMayEditConfig(unit, layers, scan)
  for (const { body } of getBlocksOfType(own.body, 'terraform'))
    noteSourceUpdatedWithCas(unit, own, body, scan, generated)
  for (const layer of layers) warnOfUnknownTerragruntNames(tree, layer, scan)
  warnOfMergedFeatures(tree, layers, scan)
  const init = await TerragruntInitScanner.prepare(unit, layers, scan)
  const call = findSource(unit, layers, scan)
  let isRead = false
  let isFetched = generated?.isFetched ?? false
  // A call of a remote module keeps its unit in memory until the whole request ends.
  const forgetValues = () => {
    own.forgetValues()
    auto?.forgetValues()
  }
  const follow: CalledModuleScanner = async (module, inner) => {
    isRead = true
    await init.read(module, inner, isFetched ? undefined : (call?.source.split('//')[1] ?? ''))
    forgetValues()
  }
  if (call === null) await follow(unit, scan, {})
  else if (call !== undefined)
    await followTerragruntSource(
      { ...call, receivesModuleFiles: await init.addsModuleFiles() },
      scan,
      follow,
      generated,
    )
  if (!isRead) {
    await init.openOwnFiles(scan)
    forgetValues()
  }
  // From now on, `follow` can only get a remote module.
  isFetched = true
}

/** As `InitRequirements.unitClients`. A path from the environment wins. */
function listConfiguredClients(layers: readonly TerragruntConfigLayer[], path: string | undefined): TerraformOrTofu[] {
  const binary = path || tryEvaluateHcl(() => findTerragruntArgumentOrBlock(layers, 'terraform_binary'))
  if (binary instanceof HclNotConstantError) return ['terraform', 'tofu']
  if (typeof binary !== 'string') return []
  return [posix.basename(binary).includes('tofu') ? 'tofu' : 'terraform']
}

/** The call of the module of a unit. Null if the unit has no source, and undefined if that is unknown. */
function findSource(
  unit: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): EvaluatedModuleCall | null | undefined {
  const setting = (name: string) =>
    layers
      .flatMap((layer) =>
        getBlocksOfType(layer.body, 'terraform').map(({ body }) => ({ layer, item: body.attributes.get(name) })),
      )
      .findLast(({ layer, item }) => tryEvaluateHcl(() => evaluateHclStringArgument(item, layer.scope)) !== undefined)
  const [source, version] = [setting('source'), setting('version')]
  if (source === undefined) return null
  const origin = createRequirementLocation({ ...unit, path: source.layer.path }, source.item?.line ?? 1, scan)
  return evaluateHclOrReportProblem(
    `the source of the unit ${unit.tree.describe(unit.path) || '.'}`,
    origin,
    scan,
    () => ({
      from: unit,
      origin,
      source: evaluateSource(
        unit.tree.files.environment,
        () => evaluateHclStringArgument(source.item, source.layer.scope) ?? '.',
      ),
      version: version && evaluateHclStringArgument(version.item, version.layer.scope),
    }),
  )
}

/** Notes a block of a fetched file whose `source` only resolves if Terragrunt's content store did the fetching. */
export function noteSourceUpdatedWithCas(
  { tree }: SourceDirectory,
  layer: TerragruntConfigLayer,
  body: HclBody,
  scan: RequirementScan,
  generated: StackGeneration | undefined,
): void {
  const name = 'update_source_with_cas'
  const line = body.attributes.get(name)?.line
  if (line === undefined || !generated?.isFetched) return
  if (tryEvaluateHcl(() => evaluateTerragruntArgument(layer, name, body)) === true)
    scan.requirements.casSources.push({ file: tree.describe(layer.path), line })
}

/** Opens a unit's or stack's file of one kind. Undefined if it is missing, or invalid, which is reported. */
export async function openTerragruntFile(
  directory: SourceDirectory,
  kind: TerraformFileKind,
  scan: RequirementScan,
  generated?: StackGeneration,
) {
  const { tree, path } = directory
  const names = (await tree.files.list(path)) ?? []
  const findAll = (wanted: TerraformFileKind) =>
    names
      .filter((name) => getTerraformFileKind(name) === wanted)
      .sort()
      .map((name) => ({ tree, path: joinSourceTreePath(path, name) }))
  const [file, jsonFile] = findAll(kind)
  const [valuesFile] = findAll('terragruntValues')
  if (jsonFile !== undefined)
    scan.requirements.problems.push({ ...createRequirementLocation(jsonFile, 1, scan), ...SHADOWED_JSON_WARNING })
  // A stack writes its `autoinclude` block over that file.
  if (file === undefined || (kind.endsWith('Autoinclude') && generated?.overrides.length)) return undefined
  // Terragrunt rejects an invalid values file even if no expression needs it.
  if (valuesFile !== undefined) parseScannedFileOrReport(valuesFile, scan, () => parseTerragruntFile(valuesFile))
  const context: TerragruntContext = {
    directory,
    original: path,
    isOfStack: kind.startsWith('terragruntStack'),
    listing: { directory: path, names },
    generatedValues: generated?.values ?? new Map(),
  }
  return parseScannedFileOrReport(file, scan, () => new TerragruntFile(file.path, context))
}

export function isRemoteTerragruntSource(source: string): boolean {
  return /^(?:\w+::|\w+:\/\/|[^/]+@|[^./]+\.[^/]+\/)/.test(source.replace(FILE_PREFIX, ''))
}

/** Translates a source of Terragrunt into that of a module block, and follows it. */
export async function followTerragruntSource(
  call: EvaluatedModuleCall,
  scan: RequirementScan,
  follow: CalledModuleScanner,
  generated?: StackGeneration,
): Promise<void> {
  const [, host, address, query] = /^tfr:\/\/([^/]*)\/([^?]*)\??(.*)$/s.exec(call.source) ?? []
  if (address !== undefined) {
    // Only the `version` attribute beside the source can be a constraint.
    const literal = new URLSearchParams(query).get('version')
    const versioned = literal === null ? call : { ...call, version: literal, isVersionLiteral: true }
    const at = (registry: string) => ({ ...versioned, source: `${registry}/${address.replace(/(?<!\/)\/+\.?$/, '')}` })
    // A user name in the host may be a token, and such a source is rejected anyway.
    if (host && !host.includes('@')) {
      const reason = `tfr://${host}/ bypasses the mirror: Terragrunt contacts that host directly`
      const remedy = `Write tfr:/// without the host, and set TG_TF_DEFAULT_REGISTRY_HOST to a mirror whose defaultOrigin is ${host}.`
      scan.requirements.problems.push({ ...call.origin, kind: 'unknown', reason, remedy, directHost: host })
    }
    const { defaultOrigin, client } = scan
    await followModuleCall(at(host || defaultOrigin), scan, follow)
    if (host || (findClientByDefaultRegistry(defaultOrigin) ?? client) === client) return
    // Under `exec`, Terragrunt uses the registry of its client instead.
    const origin = { ...call.origin, optional: true, isUnused: true }
    return await followModuleCall({ ...at(DEFAULT_REGISTRIES[client]), origin }, forkRequirementScan(scan), follow)
  }
  // In a module block, `gitlab.com/a/b/c` would be the address of a registry.
  const source = call.source.replace(/^gitlab\.com\/[^/]+\/[^/]+\/[^/]/, 'git::$&')
  if (isRemoteTerragruntSource(call.source))
    return await followModuleCall({ ...call, source, version: undefined }, scan, follow)
  const local = call.source.replace(FILE_PREFIX, '').replace(/\?.*$/s, '')
  const exists = async ({ tree, path }: SourceDirectory) =>
    (await tree.files.list(tree.resolve(path, local))) !== undefined
  // With `update_source_with_cas`, a relative source is relative to where the file was copied from.
  const from =
    generated && !(await exists(call.from)) && (await exists(generated.source)) ? generated.source : call.from
  const relative = posix.isAbsolute(local) ? posix.relative(from.tree.absolute(from.path), joinPosixPath(local)) : local
  await followModuleCall(
    { ...call, from, source: /^\.\.?\//.test(relative) ? relative : `./${relative}`, version: undefined },
    scan,
    follow,
  )
}
