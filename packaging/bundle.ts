import { globSync, readFileSync } from 'node:fs'
import { copyFile, writeFile } from 'node:fs/promises'
import { basename, join, relative, resolve, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Plugin, rolldown } from 'rolldown'
import { UNBUNDLED } from '../src/base/runtime/unbundled.ts'
import { findCommit } from './commit.ts'

/** The project's folder. */
export const PROJECT = fileURLToPath(new URL('..', import.meta.url))

/** What `terramirror --version` tells besides the version. */
const COMMIT_FILE = 'commit.txt'

/** The shell scripts with which a mirror installs the command on its clients. */
const SCRIPTS = { 'install.sh': 'packaging/files/install.sh', 'launcher.sh': 'packaging/files/terramirror' }

/** Started by other programs or loaded with `require`, so no import leads to them. */
const PROGRAMS = [
  'src/client/exec/git-remote-helper.ts',
  'src/client/exec/route-git.ts',
  'src/server/upstream/git/ssh-connect.ts',
  'src/server/upstream/git/launcher/git-launcher.ts',
  'src/terraform/hcl/regex-engine.ts',
  'src/terraform/hcl/yaml-parser.ts',
]

/** An `import` of node:http reads all of its exports, and the one for WebSocket loads a whole HTTP client in 30 ms or more. */
const REQUIRE_HTTP: Plugin = {
  name: 'require-http',
  resolveId: (id, _, { kind }) => (id === 'node:http' && kind === 'import-statement' ? '\0http' : undefined),
  load: (id) => (id === '\0http' ? "module.exports = require('node:http')" : undefined),
}

/** What a bundle was made from. */
export interface Bundle {
  /** Folders of the packages whose code is in it, from the project's folder: `node_modules/zod`, sorted. */
  readonly packages: readonly string[]
}

/**
 * Writes the program with what it imports into `folder`, which is emptied first. Its parent must hold `package.json`,
 * for the version, and the packages that are not in it. `also`: files of more programs that share its code. See
 * docs/internals/adr/0007-one-bundle.md.
 * @throws Error of rolldown, with the place in the sources
 */
export async function writeBundle(folder: string, { also = [] }: { also?: readonly string[] } = {}): Promise<Bundle> {
  await using build = await rolldown({
    cwd: PROJECT,
    input: Object.fromEntries(
      ['src/terramirror.ts', ...PROGRAMS, ...findThreads(), ...also].map((file) => [basename(file, '.ts'), file]),
    ),
    platform: 'node',
    external: [...UNBUNDLED],
    plugins: [REQUIRE_HTTP],
  })
  const { output } = await build.write({
    dir: resolve(folder),
    cleanDir: true,
    // All in one folder: the sources find their neighbours by `import.meta.url`.
    entryFileNames: '[name].js',
    chunkFileNames: '[name].js',
    sourcemap: true,
    sourcemapExcludeSources: true,
    // The same wherever the bundle is written.
    sourcemapPathTransform: (source, mapFile) => `../${relative(PROJECT, resolve(mapFile, '..', source))}`,
    // V8 holds a text with one other character in it in twice the memory.
    charset: 'ascii',
    comments: { legal: true, annotation: false, jsdoc: false },
  })
  for (const [name, source] of Object.entries(SCRIPTS)) await copyFile(join(PROJECT, source), join(folder, name))
  const commit = await findCommit(PROJECT)
  if (commit !== undefined) await writeFile(join(resolve(folder), COMMIT_FILE), commit)
  const modules = output.flatMap((file) => (file.type === 'chunk' ? Object.keys(file.modules) : []))
  return { packages: [...new Set(modules.flatMap(packageOf))].sort() }
}

/** Files that run as threads, so no import leads to them. */
function findThreads(): string[] {
  const files = globSync('src/**/*-worker.ts', { cwd: PROJECT }).sort()
  return files.filter((file) => readFileSync(join(PROJECT, file), 'utf8').includes('parentPort'))
}

function packageOf(moduleId: string): string[] {
  // `node_modules` may be a link to another place.
  const [folder] = /node_modules\/(?:.*\/node_modules\/)?(?:@[^/]+\/)?[^/]+/.exec(moduleId.split(sep).join('/')) ?? []
  return folder === undefined ? [] : [folder]
}
