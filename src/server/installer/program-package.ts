import { glob, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { TarInputFile } from '../../base/files/tar.ts'
import { INSTALL_SOURCE_MIRROR_FILES } from '../../base/runtime/install-source-mirror.ts'
import { PROJECT_ROOT_URL } from '../../base/runtime/project-root.ts'
import { readShippedPaths } from '../../base/runtime/shipped-paths.ts'
import {
  findUnbundledNpmPackageDirectory,
  UNBUNDLED_PACKAGE_FILES,
  UNBUNDLED_PACKAGES,
} from '../../base/runtime/unbundled.ts'
import { tarEntryFromFile, tarEntryFromText } from './tar-files.ts'

/** The part of the shipped files that a client needs. */
const CLIENT_FILES = /^(?:dist\/|docs\/|LICENSE$)/

/**
 * The files of an npm package with the running program and all its dependencies except Node.js.
 * @throws plain system errors
 */
export async function listCliPackageFiles(): Promise<TarInputFile[]> {
  const project = fileURLToPath(PROJECT_ROOT_URL)
  const { name, version, license } = await readManifest(project)
  const dependencies: Record<string, unknown> = {}
  for (const each of UNBUNDLED_PACKAGES)
    dependencies[each] = (await readManifest(findUnbundledNpmPackageDirectory(each))).version
  const shipped = readShippedPaths(PROJECT_ROOT_URL).filter((path) => CLIENT_FILES.test(path))
  const manifest = {
    name,
    version,
    license,
    type: 'module',
    engines: { node: '>=24' },
    bin: { terramirror: 'dist/terramirror.js' },
    files: shipped,
    dependencies,
    bundleDependencies: UNBUNDLED_PACKAGES,
  }
  const files = [tarEntryFromText('package/package.json', `${JSON.stringify(manifest, null, 2)}\n`)]
  const add = async (prefix: string, directory: string, patterns: readonly string[]): Promise<void> => {
    const found = await Array.fromAsync(glob(patterns, { cwd: directory }), (file) => file.replaceAll('\\', '/'))
    // Sorted, so that all replicas of a release serve the same bytes.
    for (const file of found.sort()) files.push(await tarEntryFromFile(`${prefix}/${file}`, join(directory, file)))
  }
  await add('package', project, [...shipped, 'THIRD-PARTY-LICENSES.txt'])
  for (const each of UNBUNDLED_PACKAGES)
    await add(`package/node_modules/${each}`, findUnbundledNpmPackageDirectory(each), UNBUNDLED_PACKAGE_FILES)
  return files
}

/** What the installed command knows about its mirror. */
export interface InstallerMirrorUrlAndCa {
  readonly url: URL
  /** PEM, if the mirror has its own CA. */
  readonly ca: string | undefined
}

export function buildMirrorUrlAndCaTarEntries({ url, ca = '' }: InstallerMirrorUrlAndCa): TarInputFile[] {
  return [
    tarEntryFromText(`package/${INSTALL_SOURCE_MIRROR_FILES.url}`, `${url}\n`),
    tarEntryFromText(`package/${INSTALL_SOURCE_MIRROR_FILES.ca}`, ca),
  ]
}

async function readManifest(directory: string): Promise<Record<string, unknown>> {
  return JSON.parse(await readFile(join(directory, 'package.json'), 'utf8'))
}
