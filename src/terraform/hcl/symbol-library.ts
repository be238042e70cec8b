import { posix } from 'node:path'
import type { ModuleConfiguration } from './configuration.ts'
import { isOverrideFile, selectTerraformOrTofuFiles } from './file-names.ts'
import { getBlocksOfType, type HclBody } from './hcl-body.ts'
import { createRequirementLocation, parseScannedFileOrReport, type RequirementScan } from './requirement-scan.ts'
import { pauseScan } from './scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { findUnknownBlocksWithSource } from './unknown-blocks.ts'

/** A `symbols` block of OpenTofu, whose source is downloaded like a module. */
export type SymbolsBlock = ModuleConfiguration['libraries'][number]

/**
 * The `symbols` blocks in the `*.sym.hcl` files of a library. Libraries are experimental, so any other block with a
 * source is a problem, not just a warning.
 */
export async function readSymbolLibrary(
  { tree, path }: SourceDirectory,
  scan: RequirementScan,
): Promise<SymbolsBlock[]> {
  const calls: SymbolsBlock[] = []
  for (const name of selectTerraformOrTofuFiles((await tree.files.list(path)) ?? [], 'symbols', 'tofu')) {
    const file = { tree, path: joinSourceTreePath(path, name) }
    const select = (body: HclBody) => ({
      blocks: getBlocksOfType(body, 'symbols'),
      unknown: findUnknownBlocksWithSource(body, 'symbols'),
    })
    const found = parseScannedFileOrReport(file, scan, () => tree.parseOnce('symbols', file.path, {}, select))
    for (const block of found?.blocks ?? []) calls.push({ ...block, file: file.path })
    for (const each of found?.unknown ?? [])
      scan.requirements.problems.push({
        ...each,
        ...createRequirementLocation(file, each.line, scan),
        isWarning: false,
      })
    await pauseScan(scan)
  }
  return calls
}

/** Reports a block with more than a name, a source and a version, because the rest may change what is downloaded. */
export function reportUnknownSymbolsSyntax(
  block: SymbolsBlock,
  { tree }: SourceDirectory,
  scan: RequirementScan,
): void {
  const part = findUnknownPart(block)
  if (part === undefined) return
  scan.requirements.problems.push({
    ...createRequirementLocation({ tree, path: block.file }, block.line, scan),
    kind: 'unknown',
    reason: `the symbols block ${part}, and this mirror does not know what that means for init`,
  })
}

function findUnknownPart({ file, labels, body }: SymbolsBlock): string | undefined {
  if (isOverrideFile(posix.basename(file))) return 'is in an override file'
  if (labels.length !== 1) return `has ${labels.length} labels`
  const argument = [...body.attributes.keys()].find((name) => name !== 'source' && name !== 'version')
  const name = argument ?? body.blocks[0]?.type
  return name === undefined ? undefined : `has ${JSON.stringify(name)}`
}
