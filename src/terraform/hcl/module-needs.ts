import { posix } from 'node:path'
import { pause } from '../../base/concurrency/pause.ts'
import { isMirrorError } from '../../base/errors.ts'
import { clientOfRegistry, DEFAULT_REGISTRIES } from '../protocol/default-registry.ts'
import { parseModuleVersionConstraint } from '../protocol/versions/version-constraint.ts'
import { type ModuleConfiguration, ModuleMerge } from './configuration.ts'
import { type CallDeclaration, MODULE_SCHEMA, readDeclarations } from './configuration-file.ts'
import { evaluate, type Scope } from './evaluation.ts'
import { isOverrideFile, isTofuFile, kindOfFile, selectFiles, terraformTwinOf } from './file-names.ts'
import { blocksOf, type HclBody } from './hcl-body.ts'
import type { JsonSchema } from './json-syntax.ts'
import { LOCK_FILE, type LockedProvider, readLockedProviders } from './lock-file.ts'
import { type Inputs, moduleScope, type TypedInputs } from './module-scope.ts'
import {
  evaluateString,
  mayVisit,
  type Origin,
  originAt,
  orReport,
  orUnknown,
  type Reading,
  readSeparately,
} from './needs.ts'
import { type Directory, joinPath, type SourceTree } from './source-tree.ts'
import { findVariableArgument, isUpgrade, listArguments } from './variable-arguments.ts'
import { VariableFiles } from './variable-files.ts'

/** How a module is called. */
export interface Caller {
  readonly inputs: TypedInputs
  /** The directory that the client runs in, if it is in the same tree. */
  readonly root?: string
  /** The directories of the same tree that led here. */
  readonly chain?: readonly string[]
}

/** Reads the directory that a call leads to. */
export type Follow = (directory: Directory, scan: Reading, caller: Omit<Caller, 'inputs'>) => Promise<unknown>

/** A call with its evaluated source, and the directory that a local source is relative to. */
export interface Call {
  readonly from: Directory
  readonly source: string
  readonly version?: string | undefined
  readonly origin: Origin
}

/** Clients fail on a cycle too, unless the arguments of the calls end it. */
export const CIRCULAR_CALL = {
  kind: 'unknown',
  reason: 'the call leads back to one of its callers, so it is not followed',
} as const

const NO_CALLER: Caller = { inputs: () => undefined }
const TEST_DIRECTORY = 'tests'
const VARIABLES = { variables: { labels: 0 } }
const TEST_SCHEMA: JsonSchema = {
  ...VARIABLES,
  run: { labels: 1, blocks: { module: { labels: 0 }, ...VARIABLES } },
  provider: { labels: 1 },
}

/**
 * Reads a root module as `init` does: with its variable files, lock file and tests. `given` has the values that reach
 * the client as `TF_VAR_…`, and `forced` overrides all other values.
 */
export async function readRootModule(
  directory: Directory,
  scan: Reading,
  given?: Inputs,
  forced?: TypedInputs,
): Promise<void> {
  const { tree, path } = directory
  const names = (await tree.files.list(path)) ?? []
  if (names.includes(LOCK_FILE)) readLock(directory, scan)
  const variables = VariableFiles.of(directory, names)
  const { environment } = tree.files
  const inputs: TypedInputs = (name, type) => {
    const overriding = forced?.(name, type)
    if (overriding !== undefined) return overriding
    const argument = findVariableArgument(name, environment)
    const inFile = argument === undefined ? variables.get(name) : undefined
    if (inFile !== undefined) return inFile
    const value = argument ?? environment?.get(`TF_VAR_${name}`) ?? given?.(name)
    return value === undefined ? undefined : type.read(value)
  }
  const tests = await readTests(directory, scan)
  const merge = await mergeFiles(directory, names, scan)
  // Only OpenTofu installs the providers that test files configure.
  for (const { file, body } of scan.client === 'tofu' ? tests : []) {
    for (const { labels, line } of blocksOf(body, 'provider'))
      merge.addTestProvider({ provider: labels[0] ?? '', file, line })
  }
  const configuration = merge.merged()
  if (configuration.hasBackend || tests.length > 0) scan.needs.roots.add(path)
  const scope = await scanConfiguration(configuration, directory, scan, { inputs })
  // A directory that only tests call stays a root: it is often an example.
  const testing = { ...scan, optional: true, needs: { ...scan.needs, called: new Set<string>() } }
  for (const { file, body } of tests) {
    const fileScan = childScan(testing, `test.${file.replace(/\.\w+\.\w+$/, '').replaceAll('/', '.')}`)
    for (const run of blocksOf(body, 'run')) {
      const values = [...blocksOf(body, 'variables'), ...blocksOf(run.body, 'variables')]
      for (const { body: call, line } of blocksOf(run.body, 'module')) {
        const attributes = new Map([...values.flatMap((each) => [...each.body.attributes]), ...call.attributes])
        await readCall(
          { name: run.labels[0] ?? '', attributes, file, line },
          { directory, scope, root: path },
          fileScan,
        )
      }
    }
  }
}

/** Reads a module and the local modules that it calls. */
export async function readModule(directory: Directory, scan: Reading, caller: Caller = NO_CALLER): Promise<void> {
  const { tree, path } = directory
  const configuration = await tree.memoize(`module ${scan.client} ${path}`, async () => {
    // Other scans share the result, so canceling this scan must not abort it.
    const shared = { ...scan, signal: undefined }
    return (await mergeFiles(directory, (await tree.files.list(path)) ?? [], shared)).merged()
  })
  await scanConfiguration(configuration, directory, scan, caller)
}

/** Adds the providers of the lock file in a directory. */
export function readLock({ tree, path: directory }: Directory, scan: Reading): void {
  const file = { tree, path: joinPath(directory, LOCK_FILE) }
  const providers = orReport(file, scan, () => readLockedProviders(tree.parse(file.path, {}))) ?? []
  addLocked(
    providers.map((locked) => ({ ...locked, ...originAt(file, locked.line, scan) })),
    tree,
    scan,
  )
}

/** Adds the providers of a lock file. Their registry tells which client wrote it. */
export function addLocked(providers: readonly (LockedProvider & Origin)[], tree: SourceTree, scan: Reading): void {
  // With `-upgrade`, the locked versions are still fetched, but do not decide what the configuration gets.
  const { needs } = listArguments(tree.files.environment).some(isUpgrade) ? readSeparately(scan) : scan
  needs.locked.push(...providers)
  const [client] = providers.flatMap(({ address }) => clientOfRegistry(address.hostname) ?? [])
  if (client !== undefined) needs.clients.add(client)
}

/** Adds the providers and problems of a merged configuration. */
export function addDeclared({ providers, problems }: ModuleConfiguration, tree: SourceTree, scan: Reading): void {
  const withLocation = <T extends { file: string; line: number }>(each: T) => ({
    ...each,
    ...originAt({ tree, path: each.file }, each.line, scan),
  })
  scan.needs.providers.push(...providers.map(withLocation))
  scan.needs.problems.push(...problems.map(withLocation))
}

/**
 * Evaluates the source and version of a block that calls a module, and follows it. By default, the called directory is
 * read as a module with the arguments of the block.
 */
export async function readCall(
  { name, attributes, file, line }: CallDeclaration & { readonly file: string },
  { directory, scope, ...caller }: { directory: Directory; scope: Scope } & Omit<Caller, 'inputs'>,
  scan: Reading,
  follow?: Follow,
): Promise<void> {
  await pause(scan)
  const at = (argument: string) => originAt({ ...directory, path: file }, attributes.get(argument)?.line ?? line, scan)
  const text = (argument: string) =>
    orUnknown(
      `the ${argument} of "${name}"`,
      at(argument),
      scan,
      () => evaluateString(attributes.get(argument), scope) ?? '',
    )
  const invalid = (argument: string, reason: string) =>
    void scan.needs.problems.push({ ...at(argument), kind: 'invalid', reason })
  const [source, version] = [text('source'), text('version')]
  if (source === undefined || version === undefined) return
  if (source === '') return invalid('source', `Missing required argument: the module ${name} has no source`)
  try {
    if (version !== '') parseModuleVersionConstraint(version)
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return invalid('version', error.message)
  }
  const inputs: Inputs = (variable) => {
    const item = attributes.get(variable)
    return item && evaluate(item.value, scope)
  }
  // Inside a package, a call with a computed source or version is best effort.
  const isComputed = ['source', 'version'].some((each) => typeof (attributes.get(each)?.value ?? '') !== 'string')
  const origin =
    isComputed && directory.tree.files.exists === undefined ? { ...at('source'), optional: true } : at('source')
  const asModule: Follow = (called, inner, how) => readModule(called, inner, { ...how, inputs })
  await followCall(
    { from: directory, source, version: version || undefined, origin },
    childScan(scan, name),
    follow ?? asModule,
    caller,
  )
}

/** Follows a local source immediately, and records a remote source to be fetched later. */
export async function followCall(
  { from, source, version, origin }: Call,
  scan: Reading,
  follow: Follow,
  { root = from.path, chain = [] }: Omit<Caller, 'inputs'> = {},
): Promise<void> {
  const { needs } = scan
  const { tree } = from
  const addRemote = (remote: string) =>
    void needs.calls.push({
      ...origin,
      ...(scan.key && { key: scan.key }),
      source: remote,
      version,
      follow: async (to, inner) => void (await follow(to, inner, {})),
    })
  if (!mayVisit(scan, origin)) return
  if (!/^\.\.?(?:[/\\]|$)/.test(source)) return addRemote(source)
  const written = joinPath(from.path, source.replaceAll('\\', '/'))
  const path = tree.files.realPath?.(written) ?? written
  const submodule = tree.files.submoduleSource?.(path)
  if (submodule !== undefined) return addRemote(submodule)
  if (chain.includes(path)) return void needs.problems.push({ ...origin, ...CIRCULAR_CALL, optional: true })
  if ((await tree.files.list(path)) === undefined) {
    const reason = `the called directory ${source} does not exist, or has no configuration files`
    return void needs.problems.push({ ...origin, kind: 'missing', directory: tree.describe(path), reason })
  }
  needs.called.add(path)
  // Terragrunt files and Stacks may be best effort, but that does not extend to the local modules that they name.
  const optional = kindOfFile(posix.basename(origin.file)) === 'module' ? origin.optional : scan.optional
  await follow({ tree, path }, { ...scan, optional }, { root, chain: [...chain, path] })
}

function childScan(scan: Reading, name: string): Reading {
  return scan.key === undefined ? scan : { ...scan, key: scan.key ? `${scan.key}.${name}` : name }
}

async function scanConfiguration(
  configuration: ModuleConfiguration,
  directory: Directory,
  scan: Reading,
  { inputs, root = directory.path, chain = [directory.path] }: Caller,
): Promise<Scope> {
  await pause(scan)
  await detectClientsFromFiles(directory, scan)
  addDeclared(configuration, directory.tree, scan)
  const scope = moduleScope(configuration, { directory, root, inputs })
  for (const call of configuration.calls) await readCall(call, { directory, scope, root, chain }, scan)
  return scope
}

async function detectClientsFromFiles({ tree, path }: Directory, { needs }: Reading): Promise<void> {
  const names = (await tree.files.list(path)) ?? []
  for (const name of names.filter(isTofuFile)) {
    needs.clients.add('tofu')
    if (names.includes(terraformTwinOf(name))) needs.clients.add('terraform')
  }
}

async function mergeFiles({ tree, path }: Directory, names: readonly string[], scan: Reading): Promise<ModuleMerge> {
  const merge = new ModuleMerge(DEFAULT_REGISTRIES[scan.client])
  const files = selectFiles(names, 'module', scan.client)
  for (const name of [...files.filter((each) => !isOverrideFile(each)), ...files.filter(isOverrideFile)]) {
    const file = joinPath(path, name)
    const parse = () =>
      tree.memoize(`declarations ${file}`, () => tree.retain(readDeclarations(tree.parse(file, MODULE_SCHEMA))))
    if (isOverrideFile(name)) merge.override(file, parse)
    else merge.add(file, parse)
    await pause(scan)
  }
  return merge
}

async function readTests({ tree, path }: Directory, scan: Reading): Promise<{ file: string; body: HclBody }[]> {
  const tests: { file: string; body: HclBody }[] = []
  for (const directory of [path, joinPath(path, TEST_DIRECTORY)]) {
    for (const name of selectFiles((await tree.files.list(directory)) ?? [], 'test', scan.client)) {
      const file = joinPath(directory, name)
      const body = orReport({ tree, path: file }, { ...scan, optional: true }, () => tree.parse(file, TEST_SCHEMA))
      if (body !== undefined) tests.push({ file, body })
      await pause(scan)
    }
  }
  return tests
}
