import { posix } from 'node:path'
import { pause } from '../../../base/concurrency/pause.ts'
import { clientOfRegistry, DEFAULT_REGISTRIES } from '../../protocol/default-registry.ts'
import { EMPTY_SCOPE, lazyObject } from '../evaluation.ts'
import { type FileKind, kindOfFile } from '../file-names.ts'
import { blocksOf } from '../hcl-body.ts'
import { type Call, type Follow, followCall, readRootModule } from '../module-needs.ts'
import { evaluateString, originAt, orReport, orUnknown, type Reading, readSeparately } from '../needs.ts'
import { type Directory, joinPath, parentOf } from '../source-tree.ts'
import { asString, attempt, EvaluationError, lazy, NotConstant, type Value } from '../value.ts'
import { reportHooks } from './arguments.ts'
import { TerragruntFile } from './file.ts'
import { UnitInit } from './init.ts'
import { argumentOf, findSetting, type Layer } from './layers.ts'
import { VisibleFiles } from './visible-files.ts'

const STACK_DIRECTORY = '.terragrunt-stack'
const MAX_STACK_DEPTH = 10
const SOURCE_VARIABLES = ['TG_SOURCE', 'TG_SOURCE_MAP', 'TERRAGRUNT_SOURCE', 'TERRAGRUNT_SOURCE_MAP']

/** How a stack generates a unit or another stack. */
interface StackGeneration {
  readonly values: () => Value
  /** Where its files were copied from. */
  readonly source: Directory
  readonly depth: number
  /** Its `autoinclude` blocks, which override its own file. */
  readonly overrides: readonly Layer[]
  /** It comes from a package, or from a stack that does. */
  readonly isFetched: boolean
}

/** Reads a Terragrunt unit: the module that it names, with the files that Terragrunt adds to it. */
export async function readUnit(unit: Directory, scan: Reading, generated?: StackGeneration): Promise<void> {
  const { tree } = unit
  const visible = new VisibleFiles(unit, { isInStack: generated !== undefined, isFetched: generated?.isFetched })
  const own = await openFile(unit, 'terragruntUnit', visible, scan, generated)
  if (own === undefined) return await readRootModule(unit, scan)
  const at = ({ path }: Layer, line: number) => originAt({ tree, path }, line, scan)
  const included = own.includes.map((block) =>
    orUnknown('the include block', at(own, block.line), scan, () => {
      const { path } = own.included(block)
      if (kindOfFile(posix.basename(path)) === 'terragruntUnit') {
        const parent = parentOf(path)
        scan.needs.called.add(parent)
        if (tree.absolute(unit.path).startsWith(posix.join(tree.absolute(parent), '/'))) scan.needs.parents.add(parent)
      }
      return own.layersOf(block)
    }),
  )
  const layers = [...included.flatMap((each) => each ?? []), own, ...(generated?.overrides ?? [])]
  const given = (name: string) => tree.files.environment?.get(name)
  for (const name of SOURCE_VARIABLES.filter(given)) {
    const reason = `${name} can replace the source of this unit, and is not applied`
    scan.needs.problems.push({ ...at(own, 1), kind: 'unknown', reason })
  }
  const binary =
    given('TG_TF_PATH') || given('TERRAGRUNT_TFPATH') || attempt(() => findSetting(layers, 'terraform_binary'))
  if (binary instanceof NotConstant) scan.needs.clients.add('terraform').add('tofu')
  else if (typeof binary === 'string')
    scan.needs.clients.add(posix.basename(binary).includes('tofu') ? 'tofu' : 'terraform')
  reportHooks(unit, layers, scan)
  const init = await UnitInit.prepare(unit, layers, visible, scan)
  const call = findSource(unit, layers, scan)
  let isRead = false
  const follow: Follow = (module, inner) => {
    isRead = true
    return init.read(module, inner, visible.isClosed ? undefined : (call?.source.split('//')[1] ?? ''))
  }
  if (call === null) await follow(unit, scan, {})
  else if (call !== undefined) await followSource(call, scan, follow, generated)
  if (!isRead) await init.openOwnFiles(scan)
  visible.close()
}

/** The call of the module of a unit. Null if the unit has no source, and undefined if that is unknown. */
function findSource(unit: Directory, layers: readonly Layer[], scan: Reading): Call | null | undefined {
  const setting = (name: string) =>
    layers
      .flatMap((layer) =>
        blocksOf(layer.body, 'terraform').map(({ body }) => ({ layer, item: body.attributes.get(name) })),
      )
      .findLast(({ layer, item }) => attempt(() => evaluateString(item, layer.scope)) !== undefined)
  const [source, version] = [setting('source'), setting('version')]
  if (source === undefined) return null
  const origin = originAt({ ...unit, path: source.layer.path }, source.item?.line ?? 1, scan)
  return orUnknown(`the source of the unit ${unit.tree.describe(unit.path) || '.'}`, origin, scan, () => ({
    from: unit,
    origin,
    source: evaluateString(source.item, source.layer.scope) ?? '.',
    version: version && evaluateString(version.item, version.layer.scope),
  }))
}

/** Reads a `terragrunt.stack.hcl`: each unit and stack, as if it were copied to where Terragrunt generates it. */
export async function readUnitStack(stack: Directory, scan: Reading, generated?: StackGeneration): Promise<void> {
  const { tree } = stack
  const visible = new VisibleFiles(stack, { isInStack: true, isFetched: generated?.isFetched })
  const file = await openFile(stack, 'terragruntStack', visible, scan, generated)
  if (file === undefined) return
  const depth = (generated?.depth ?? 0) + 1
  const included = file.includes.flatMap(
    (block) =>
      orUnknown('the include block', originAt({ tree, path: file.path }, block.line, scan), scan, () => [
        { ...file, path: file.included(block).path, body: file.included(block).body },
      ]) ?? [],
  )
  const all = [...included, file, ...(generated?.overrides ?? [])].flatMap((layer) =>
    layer.body.blocks.map((block) => [`${block.type} ${block.labels[0]}`, { layer, ...block }] as const),
  )
  for (const { layer, type, labels, body, line } of new Map(all).values()) {
    if (type !== 'unit' && type !== 'stack') continue
    await pause(scan)
    const origin = originAt({ tree, path: layer.path }, body.attributes.get('source')?.line ?? line, scan)
    const found = orUnknown(`the ${type} "${labels[0]}"`, origin, scan, () => {
      if (depth > MAX_STACK_DEPTH) throw new NotConstant(`it is nested more than ${MAX_STACK_DEPTH} stacks deep`)
      const below = argumentOf(layer, 'no_dot_terragrunt_stack', body) === true ? '' : STACK_DIRECTORY
      const path = joinPath(joinPath(stack.path, below), asString(argumentOf(layer, 'path', body)))
      return { source: asString(argumentOf(layer, 'source', body)), path }
    })
    if (found === undefined) continue
    const values = lazy(() => argumentOf(layer, 'values', body) ?? new Map())
    const overrides = blocksOf(body, 'autoinclude').map((block) => ({
      path: layer.path,
      scope: layer.scope,
      body: block.body,
    }))
    const follow: Follow = async (source, inner) => {
      const generation = { values, source, depth, overrides, isFetched: visible.isClosed }
      // Files of a package are readable once their directory is listed.
      await source.tree.files.list(source.path)
      const copy = { tree: tree.mount(found.path, source), path: found.path }
      await (type === 'unit'
        ? readUnit(copy, readSeparately(inner), generation)
        : readUnitStack(copy, inner, generation))
    }
    await followSource({ from: stack, source: found.source, origin }, scan, follow, generated)
  }
  visible.close()
}

async function openFile(
  directory: Directory,
  kind: FileKind,
  visible: VisibleFiles,
  scan: Reading,
  generated?: StackGeneration,
) {
  const { tree, path } = directory
  const names = (await tree.files.list(path)) ?? []
  const find = (wanted: FileKind) =>
    names.filter((name) => kindOfFile(name) === wanted).map((name) => ({ tree, path: joinPath(path, name) }))[0]
  const [file, valuesFile] = [find(kind), find('terragruntValues')]
  const written = valuesFile && orReport(valuesFile, scan, () => tree.parse(valuesFile.path, {}))
  const values = () => {
    if (written === undefined) throw new EvaluationError('it needs the values of a stack')
    return lazyObject(written.attributes, () => EMPTY_SCOPE)
  }
  const context = { directory, visible: visible.tree, original: path, values: generated?.values ?? values }
  return file && orReport(file, scan, () => new TerragruntFile(file.path, context))
}

/** Translates a source of Terragrunt into that of a module block, and follows it. */
async function followSource(call: Call, scan: Reading, follow: Follow, generated?: StackGeneration): Promise<void> {
  const [, host, address, query] = /^tfr:\/\/([^/]*)\/([^?]*)\??(.*)$/s.exec(call.source) ?? []
  if (address !== undefined) {
    const version = new URLSearchParams(query).get('version') ?? call.version
    const at = (registry: string) => ({ ...call, source: `${registry}/${address.replace(/\/+\.?$/, '')}`, version })
    // A user name in the host may be a token, and such a source is rejected anyway.
    if (host && !host.includes('@')) {
      const reason = `tfr://${host}/ bypasses the mirror: Terragrunt contacts that host directly`
      const remedy = `Write tfr:/// without the host, and set TG_TF_DEFAULT_REGISTRY_HOST to a mirror whose defaultOrigin is ${host}.`
      scan.needs.problems.push({ ...call.origin, kind: 'unknown', reason, remedy, directHost: host })
    }
    const { defaultOrigin, client } = scan
    await followCall(at(host || defaultOrigin), scan, follow)
    if (host || (clientOfRegistry(defaultOrigin) ?? client) === client) return
    // Under `exec`, Terragrunt uses the registry of its client instead.
    const origin = { ...call.origin, optional: true, isUnused: true }
    return await followCall({ ...at(DEFAULT_REGISTRIES[client]), origin }, readSeparately(scan), follow)
  }
  const written = call.source.replace(/^(?:file::?(?:\/\/)?)/, '')
  const isRemote = /^(?:\w+::|\w+:\/\/|[^/]+@|[^./]+\.[^/]+\/)/.test(written)
  // In a module block, `gitlab.com/a/b/c` would be the address of a registry.
  const source = call.source.replace(/^gitlab\.com\/[^/]+\/[^/]+\/[^/]/, 'git::$&')
  if (isRemote) return await followCall({ ...call, source, version: undefined }, scan, follow)
  const local = written.replace(/\?.*$/s, '')
  const exists = async ({ tree, path }: Directory) => (await tree.files.list(tree.resolve(path, local))) !== undefined
  // With `update_source_with_cas`, a relative source is relative to where the file was copied from.
  const from =
    generated && !(await exists(call.from)) && (await exists(generated.source)) ? generated.source : call.from
  const relative = posix.isAbsolute(local) ? posix.relative(from.tree.absolute(from.path), local) : local
  await followCall(
    { from, source: /^\.\.?\//.test(relative) ? relative : `./${relative}`, origin: call.origin },
    scan,
    follow,
  )
}
