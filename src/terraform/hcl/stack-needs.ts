import { pause } from '../../base/concurrency/pause.ts'
import { DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { ModuleMerge } from './configuration.ts'
import { MODULE_SCHEMA, readDeclarations } from './configuration-file.ts'
import { evaluate } from './evaluation.ts'
import { selectFiles } from './file-names.ts'
import type { HclBlock } from './hcl-body.ts'
import type { JsonSchema } from './json-syntax.ts'
import { addDeclared, type Caller, type Follow, readCall, readModule } from './module-needs.ts'
import { moduleScope } from './module-scope.ts'
import type { Reading } from './needs.ts'
import { type Directory, joinPath } from './source-tree.ts'
import { asObject } from './value.ts'

const CALL_BLOCKS: JsonSchema = { component: { labels: 1 }, stack: { labels: 1 }, removed: { labels: 0 } }
/** Stacks declare these like modules do. Their `provider` blocks are different, and need a requirement anyway. */
const DECLARATION_BLOCKS: ReadonlySet<string> = new Set(['required_providers', 'locals', 'variable'])
const SCHEMA: JsonSchema = { ...MODULE_SCHEMA, ...CALL_BLOCKS, provider: { labels: 2 } }

/** Reads a Terraform Stack: its providers, its components and its embedded stacks. */
export async function readStack(
  directory: Directory,
  scan: Reading,
  caller: Omit<Caller, 'inputs'> = {},
): Promise<void> {
  const { tree, path } = directory
  const merge = new ModuleMerge(DEFAULT_REGISTRIES[scan.client])
  const calls: (HclBlock & { readonly file: string })[] = []
  for (const name of selectFiles((await tree.files.list(path)) ?? [], 'stack', scan.client)) {
    const file = joinPath(path, name)
    merge.add(file, () => {
      const { attributes, blocks } = tree.parse(file, SCHEMA)
      for (const block of blocks) if (Object.hasOwn(CALL_BLOCKS, block.type)) calls.push({ ...block, file })
      return readDeclarations({ attributes, blocks: blocks.filter(({ type }) => DECLARATION_BLOCKS.has(type)) })
    })
    await pause(scan)
  }
  const configuration = merge.merged()
  addDeclared(configuration, tree, scan)
  const scope = moduleScope(configuration, { directory, root: path, inputs: () => undefined })
  for (const { type, labels, body, file, line } of calls) {
    const { attributes } = body
    const given = attributes.get('inputs')
    const inputs = (name: string) => given && asObject(evaluate(given.value, scope)).get(name)?.()
    const asComponent: Follow = (called, inner, how) => readModule(called, inner, { ...how, inputs })
    const call = { name: labels[0] ?? type, attributes, file, line }
    await readCall(call, { ...caller, directory, scope }, scan, type === 'stack' ? readStack : asComponent)
  }
}
