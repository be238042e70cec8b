import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { HclModuleFileMerger } from './configuration.ts'
import { readFileDeclarations, TF_JSON_BLOCK_SCHEMA } from './configuration-file.ts'
import { evaluateExpression } from './evaluation.ts'
import { selectTerraformOrTofuFiles } from './file-names.ts'
import type { HclBlock } from './hcl-body.ts'
import type { HclJsonBlockSchema } from './json-syntax.ts'
import { addDeclaredProvidersToScan } from './module-declarations.ts'
import {
  type CalledModuleScanner,
  type ModuleCallContext,
  scanModuleCall,
  scanModuleRequirements,
} from './module-requirements.ts'
import { createHclModuleScope } from './module-scope.ts'
import type { RequirementScan } from './requirement-scan.ts'
import { pauseScan } from './scan-budget.ts'
import { joinSourceTreePath, type SourceDirectory } from './source-tree.ts'
import { warnOfUnknownBlocks } from './unknown-blocks.ts'
import { asHclObject } from './value.ts'

const CALL_BLOCKS: HclJsonBlockSchema = { component: { labels: 1 }, stack: { labels: 1 }, removed: { labels: 0 } }
/** Stacks declare these like modules do. Their `provider` blocks are different, and need a requirement anyway. */
const DECLARATION_BLOCKS: ReadonlySet<string> = new Set(['required_providers', 'locals', 'variable'])
const SCHEMA: HclJsonBlockSchema = { ...TF_JSON_BLOCK_SCHEMA, ...CALL_BLOCKS, provider: { labels: 2 } }

/** Reads a Terraform Stack: its providers, its components and its embedded stacks. */
export async function scanTerraformStack(
  directory: SourceDirectory,
  scan: RequirementScan,
  caller: Omit<ModuleCallContext, 'inputs'> = {},
): Promise<void> {
  const { tree, path } = directory
  const merger = new HclModuleFileMerger(DEFAULT_REGISTRIES[scan.client])
  const calls: (HclBlock & { readonly file: string })[] = []
  for (const name of selectTerraformOrTofuFiles((await tree.files.list(path)) ?? [], 'stack', scan.client)) {
    const file = joinSourceTreePath(path, name)
    merger.add(file, () => {
      const body = tree.parse(file, SCHEMA)
      warnOfUnknownBlocks({ tree, path: file, body }, 'stack', scan)
      for (const block of body.blocks) if (Object.hasOwn(CALL_BLOCKS, block.type)) calls.push({ ...block, file })
      const blocks = body.blocks.filter(({ type }) => DECLARATION_BLOCKS.has(type))
      return readFileDeclarations({ attributes: new Map(), blocks })
    })
    await pauseScan(scan)
  }
  const configuration = merger.merged()
  addDeclaredProvidersToScan(configuration, tree, scan)
  const scope = createHclModuleScope(configuration, { directory, root: path, inputs: () => undefined })
  for (const { type, labels, body, file, line } of calls) {
    const { attributes } = body
    const given = attributes.get('inputs')
    const inputs = (name: string) => given && asHclObject(evaluateExpression(given.value, scope)).get(name)?.()
    const asComponent: CalledModuleScanner = (called, inner, callContext) =>
      scanModuleRequirements(called, inner, { ...callContext, inputs })
    const call = { name: labels[0] ?? type, attributes, file, line }
    await scanModuleCall(
      call,
      { ...caller, directory, scope },
      scan,
      type === 'stack' ? scanTerraformStack : asComponent,
    )
  }
}
