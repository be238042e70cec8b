import { globSync, readFileSync } from 'node:fs'
import { copyFile, rm, writeFile } from 'node:fs/promises'
import { basename, join, relative, resolve, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type CodeSplittingGroup, type Plugin, rolldown } from 'rolldown'
import { UNBUNDLED_PACKAGES } from '../src/base/runtime/unbundled.ts'
import { findBuildCommit } from './commit.ts'

export const PROJECT_ROOT = fileURLToPath(new URL('..', import.meta.url))

/** Contains the commit that `terramirror --version` prints after the version. */
const COMMIT_FILE = 'commit.txt'

/** The shell scripts with which a mirror installs the command on its clients. */
const SCRIPTS = { 'install.sh': 'packaging/files/install.sh', 'launcher.sh': 'packaging/files/terramirror' }

/** Started by other programs or loaded with `require`, so no import leads to them. */
const PROGRAMS = [
  'src/terramirror.ts',
  'src/client/exec/git-remote-helper.ts',
  'src/client/exec/route-git.ts',
  'src/server/startup/module-reader-process.ts',
  'src/server/upstream/git/ssh-connect.ts',
  'src/server/upstream/git/launcher/git-launcher.ts',
  'src/terraform/hcl/regex-engine.ts',
  'src/terraform/hcl/yaml-parser.ts',
]

/** One file, because it has no lazy imports. A startup group would import zod from the file that imports the group. */
const HEALTHCHECK = 'src/healthcheck.ts'

/** The other commands that `terramirror.ts` runs. */
const COMMANDS = ['src/main.ts', 'src/client/exec/exec-client.ts']

/** `terramirror.ts` leaves state in these for the command, which must therefore not have its own copy. */
const SHARED_STATE = ['src/base/runtime/inheritance.ts', 'src/base/runtime/service-signals.ts']

/** Importing node:http reads all its exports, and `WebSocket` loads a whole HTTP client, which takes 30 ms or more. */
const REQUIRE_HTTP: Plugin = {
  name: 'require-http',
  resolveId: (id, _, { kind }) => (id === 'node:http' && kind === 'import-statement' ? '\0http' : undefined),
  load: (id) => (id === '\0http' ? "module.exports = require('node:http')" : undefined),
}

/** The Azure SDK needs these only for a format of listings that we never request, and for the colors of a debug log. */
const OMIT_UNUSED_PACKAGES: Plugin = {
  name: 'omit-unused-packages',
  resolveId: { filter: { id: /^(?:apache-arrow|supports-color)$/ }, handler: () => '\0omitted' },
  load: { filter: { id: /^\0omitted$/ }, handler: () => 'module.exports = {}' },
}

export interface BundleContents {
  /** The sorted directories of the bundled packages, relative to the project root, such as `node_modules/zod`. */
  readonly packages: readonly string[]
}

/**
 * Empties `directory`, and bundles the program into it. The parent directory must contain `package.json`, for the
 * version, and the unbundled packages. `also` lists more entry points. See docs/internals/adr/0007-one-bundle.md.
 * @throws Error from rolldown, with the source location
 */
export async function writeProgramBundle(
  directory: string,
  { also = [] }: { also?: readonly string[] } = {},
): Promise<BundleContents> {
  const entries = [...PROGRAMS, HEALTHCHECK, ...COMMANDS, ...SHARED_STATE, ...findWorkerFiles(), ...also]
  await rm(directory, { recursive: true, force: true })
  const modules = await Promise.all(entries.map((entry) => writeEntryBundle(entry, entries, directory)))
  for (const [name, source] of Object.entries(SCRIPTS))
    await copyFile(join(PROJECT_ROOT, source), join(directory, name))
  const commit = await findBuildCommit(PROJECT_ROOT)
  if (commit !== undefined) await writeFile(join(resolve(directory), COMMIT_FILE), commit)
  return { packages: [...new Set(modules.flat().flatMap(findPackageDirectory))].sort() }
}

/**
 * Bundles one entry point with its own copy of what it imports, except for the other `entries`. In a joint build, each
 * combination of entry points that shares code would get a file, and every file slows the start.
 * @returns the IDs of the bundled modules
 */
async function writeEntryBundle(entry: string, entries: readonly string[], directory: string): Promise<string[]> {
  const name = basename(entry, '.ts')
  await using build = await rolldown({
    cwd: PROJECT_ROOT,
    input: { [name]: entry },
    platform: 'node',
    external: [...UNBUNDLED_PACKAGES],
    preserveEntrySignatures: 'allow-extension',
    plugins: [REQUIRE_HTTP, OMIT_UNUSED_PACKAGES, importOtherEntries(entries.filter((other) => other !== entry))],
  })
  const { output } = await build.write({
    dir: resolve(directory),
    // All files go into one directory, because they find each other through `import.meta.url`.
    entryFileNames: '[name].js',
    chunkFileNames: `${name}-[name].js`,
    ...(COMMANDS.includes(entry) && { codeSplitting: { groups: [groupStartupCode(entry)] } }),
    sourcemap: true,
    sourcemapExcludeSources: true,
    // Makes the paths independent of where the bundle is written.
    sourcemapPathTransform: (source, mapFile) => `../${relative(PROJECT_ROOT, resolve(mapFile, '..', source))}`,
    // V8 needs twice the memory for a source text that has even one wide character.
    charset: 'ascii',
    comments: { legal: true, annotation: false, jsdoc: false },
  })
  return output.flatMap((file) => (file.type === 'chunk' ? Object.keys(file.modules) : []))
}

/**
 * One file for the code that `entry` always loads. Otherwise, that code is split by which lazy imports use it too. The
 * group has all the dependencies of its modules except zod, which imports nothing, so no files import each other.
 */
function groupStartupCode(entry: string): CodeSplittingGroup {
  // A lazy import from the entry point's file would wait forever for its top-level `await`.
  const isEntry = (id: string) => id === join(PROJECT_ROOT, entry)
  // The group would get all of zod that the admin API keeps in the bundle, such as its 60 locales.
  const isZod = (id: string) => findPackageDirectory(id).includes('node_modules/zod')
  return {
    name: 'startup',
    tags: ['$initial'],
    test: (id) => !isEntry(id) && !isZod(id),
    includeDependenciesRecursively: false,
  }
}

/** Turns an import of one of these source files into an import of its bundle. */
function importOtherEntries(entries: readonly string[]): Plugin {
  const files = entries.map((entry) => join(PROJECT_ROOT, entry))
  return {
    name: 'import-other-entries',
    resolveId: {
      filter: { id: new RegExp(`/(?:${entries.map((entry) => basename(entry, '.ts')).join('|')})\\.ts$`) },
      handler: (id, importer = '') =>
        files.includes(resolve(importer, '..', id)) ? { id: `./${basename(id, '.ts')}.js`, external: true } : null,
    },
  }
}

/** Finds the entry points of worker threads, which no file imports. */
function findWorkerFiles(): string[] {
  const files = globSync('src/**/*-worker.ts', { cwd: PROJECT_ROOT }).sort()
  return files.filter((file) => readFileSync(join(PROJECT_ROOT, file), 'utf8').includes('parentPort'))
}

function findPackageDirectory(moduleId: string): string[] {
  // `node_modules` may be a symbolic link.
  const [directory] =
    /node_modules\/(?:.*\/node_modules\/)?(?:@[^/]+\/)?[^/]+/.exec(moduleId.split(sep).join('/')) ?? []
  return directory === undefined ? [] : [directory]
}
