import { posix } from 'node:path'
import { compileFileGlob, MAX_FILE_GLOB_LENGTH } from '../file-glob.ts'
import { getTerraformFileKind } from '../file-names.ts'
import { getBlocksOfType, type HclBlock } from '../hcl-body.ts'
import { createRequirementLocation, evaluateHclOrReportProblem, type RequirementScan } from '../requirement-scan.ts'
import { chargeScan, SCAN_STEPS } from '../scan-budget.ts'
import {
  getSourceTreeParentPath,
  joinSourceTreePath,
  type SourceDirectory,
  type SourceFileSystem,
  SourceTree,
} from '../source-tree.ts'
import { asHclBoolean, asHclList, asHclString, HclNotConstantError, type HclValue } from '../value.ts'
import type { TerragruntGeneratedFile, TerragruntGeneratedFilesByPath } from './generate.ts'
import { evaluateTerragruntArgument, type TerragruntConfigLayer } from './layers.ts'

/** What Terragrunt puts together in its cache before it runs `init` there. */
export interface TerragruntUnitOverlayParts {
  readonly module: SourceDirectory
  /** Copied over the module, with its subdirectories. */
  readonly unit: SourceDirectory
  readonly generated: TerragruntGeneratedFilesByPath
  /** True for a file that is left out, by its path from the unit or the module. */
  readonly isExcluded: (path: string, from: 'unit' | 'module') => boolean
}

/**
 * The module's directory after Terragrunt has copied the unit over it and generated its files. It lists variable files
 * only if they are generated. Read the others in their own tree, which tracks the values to send to the mirror.
 */
export function overlayTerragruntUnitOnModule({
  module,
  unit,
  generated,
  isExcluded,
}: TerragruntUnitOverlayParts): SourceDirectory {
  const { files } = module.tree
  const prefix = module.path === '' ? '' : `${module.path}/`
  const inside = (path: string) => {
    // Each unit asks several times about each file of its module, and `posix.relative` is slow.
    const isPlainlyInside = path.startsWith(prefix) && !path.includes('..')
    if (isPlainlyInside) return path.slice(prefix.length)
    return posix.relative(module.tree.absolute(module.path), module.tree.absolute(path))
  }
  const copiesOf = (path: string) => {
    const relative = inside(path)
    const copies = [
      { from: 'unit', tree: unit.tree, path: joinSourceTreePath(unit.path, relative) },
      { from: 'module', tree: module.tree, path },
    ] as const
    return copies.slice(`${relative}/`.startsWith('../') ? 1 : 0).filter(({ from }) => !isExcluded(relative, from))
  }
  const findCopy = (path: string) => copiesOf(path).find((each) => each.tree.files.read(each.path) !== undefined)
  const findGenerated = (path: string): TerragruntGeneratedFile | undefined => {
    const file = generated.get(inside(path))
    return file?.action === 'yield' && findCopy(path) !== undefined ? undefined : file
  }
  const routed =
    <T>(
      ofGenerated: (file: TerragruntGeneratedFile) => T,
      ofCopy: (copy: SourceDirectory) => T,
      otherwise: (path: string) => T,
    ) =>
    (path: string) => {
      const file = findGenerated(path)
      if (file !== undefined) return ofGenerated(file)
      const copy = findCopy(path)
      return copy ? ofCopy(copy) : otherwise(path)
    }
  const overlaid: SourceFileSystem = {
    ...files,
    async list(directory) {
      const names = new Set<string>()
      let exists = false
      for (const copy of copiesOf(directory)) {
        const found = await copy.tree.files.list(copy.path)
        exists ||= found !== undefined
        for (const name of found ?? []) {
          chargeScan(SCAN_STEPS.copy)
          if (
            getTerraformFileKind(name) !== 'variables' &&
            !isExcluded(inside(joinSourceTreePath(directory, name)), copy.from)
          )
            names.add(name)
        }
      }
      for (const [path, { action }] of generated) {
        if (getSourceTreeParentPath(joinSourceTreePath(module.path, path)) !== directory) continue
        if (action === 'remove') names.delete(posix.basename(path))
        else if (findGenerated(joinSourceTreePath(module.path, path))) names.add(posix.basename(path))
      }
      return exists || names.size > 0 ? [...names] : undefined
    },
    read: routed(
      (file) => file.read(),
      ({ tree, path }) => tree.files.read(path),
      () => undefined,
    ),
    syntax: (path) => findGenerated(path)?.syntax?.(),
    ...(files.exists && {
      exists(path) {
        const file = generated.get(inside(path))
        if (file !== undefined) return file.action !== 'remove'
        const known = copiesOf(path).map((copy) => copy.tree.files.exists?.(copy.path))
        return known.includes(true) || (known.includes(undefined) ? undefined : false)
      },
    }),
    describe: routed(
      ({ label }) => label,
      ({ tree, path }) => tree.describe(path),
      (path) => module.tree.describe(path),
    ),
    isOptional: routed(
      () => true,
      ({ tree, path }) => tree.files.isOptional?.(path) ?? false,
      () => false,
    ),
    environment: unit.tree.files.environment,
  }
  return { tree: new SourceTree(overlaid, unit.tree), path: module.path }
}

/**
 * Returns a test for whether `exclude_from_copy` matches a path or one of its parents. Reports patterns that cannot be
 * evaluated.
 */
export function createExcludeFromCopyMatcher(
  { tree }: SourceDirectory,
  layers: readonly TerragruntConfigLayer[],
  scan: RequirementScan,
): (path: string) => boolean {
  const blocks = layers.flatMap((layer) => getBlocksOfType(layer.body, 'terraform').map((block) => ({ layer, block })))
  // In a shallow merge, Terragrunt keeps the list of the included file even if that has none.
  const firstShallow = blocks.findIndex(({ layer }) => !layer.isDeep)
  const merged = firstShallow < 0 ? blocks : blocks.slice(0, firstShallow + 1)
  const patterns = merged.flatMap(({ layer, block }) => {
    if (!block.body.attributes.has('exclude_from_copy')) return []
    const location = createRequirementLocation({ tree, path: layer.path }, block.line, scan)
    const read = () => {
      if (runsInPlace(blocks)) return []
      return asHclList(evaluateTerragruntArgument(layer, 'exclude_from_copy', block.body) ?? []).flatMap(compilePattern)
    }
    return evaluateHclOrReportProblem('exclude_from_copy', location, scan, read) ?? []
  })
  return (path) => path !== '' && patterns.some((matches) => matches(path))
}

/** With `no_dot_terragrunt_cache`, Terragrunt copies nothing, so it leaves nothing out. */
function runsInPlace(blocks: readonly { layer: TerragruntConfigLayer; block: HclBlock }[]): boolean {
  for (const { layer, block } of blocks.toReversed()) {
    const value = evaluateTerragruntArgument(layer, 'no_dot_terragrunt_cache', block.body)
    if (value !== null) return asHclBoolean(value)
  }
  return false
}

/** Tests for the paths that the pattern names, and for those below them. */
function compilePattern(pattern: HclValue): ((path: string) => boolean)[] {
  const text = joinSourceTreePath('', asHclString(pattern))
  const below = `${text}/**`
  if (below.length > MAX_FILE_GLOB_LENGTH) throw new HclNotConstantError('a pattern is too long')
  return [text, below].map((each) => compileFileGlob(each, { matchesHidden: true }))
}
