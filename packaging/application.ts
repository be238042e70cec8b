import { cp, glob, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { UNBUNDLED_PACKAGE_FILES, UNBUNDLED_PACKAGES } from '../src/base/runtime/unbundled.ts'
import { PROJECT_ROOT, writeProgramBundle } from './bundle.ts'
import { collectLicenseTexts } from './licences.ts'
import { createSbom, type SbomSubject } from './sbom.ts'
import { copyShippedFiles } from './shipped-files.ts'

/** The project's `package.json`. */
interface Manifest extends SbomSubject {
  /** The files that we ship. */
  readonly files: readonly string[]
}

/** The result of `writeApplicationDirectory`. */
export interface PackagedApplication {
  readonly manifest: SbomSubject
  /** The sorted directories of its packages, bundled or not, relative to the project root. */
  readonly packages: readonly string[]
}

/**
 * Empties `directory`, and writes everything that Node.js needs to run the program, with the accompanying files:
 *
 *     dist/          the bundle; dist/terramirror.js is the entry point
 *     node_modules/  the packages that are not bundled
 *     docs/          the manual that the mirror serves, and the files that it links to
 *     package.json   name, version and the list of our files
 *     LICENSE, THIRD-PARTY-LICENSES.txt
 *     sbom.cdx.json  the packages in it (CycloneDX)
 */
export async function writeApplicationDirectory(directory: string): Promise<PackagedApplication> {
  const target = resolve(directory)
  await rm(target, { recursive: true, force: true })
  await mkdir(target, { recursive: true })
  const manifest = JSON.parse(await readFile(join(PROJECT_ROOT, 'package.json'), 'utf8')) as Manifest
  const { name, version, license, files } = manifest
  await writeFile(
    join(target, 'package.json'),
    `${JSON.stringify({ name, version, license, type: 'module', files }, null, 2)}\n`,
  )
  const bundle = await writeProgramBundle(join(target, 'dist'))
  for (const unbundled of UNBUNDLED_PACKAGES) await copyPackage(unbundled, join(target, 'node_modules', unbundled))
  const packages = [...bundle.packages, ...UNBUNDLED_PACKAGES.map((each) => `node_modules/${each}`)].sort()
  const gpl = await readFile(join(PROJECT_ROOT, 'packaging/files/GPL-3.0.txt'), 'utf8')
  await copyShippedFiles(PROJECT_ROOT, target)
  await writeFile(join(target, 'THIRD-PARTY-LICENSES.txt'), `${collectLicenseTexts(packages)}${gpl}`)
  await writeFile(join(target, 'sbom.cdx.json'), createSbom(manifest, packages))
  return { manifest, packages }
}

async function copyPackage(name: string, target: string): Promise<void> {
  const source = join(PROJECT_ROOT, 'node_modules', name)
  for await (const file of glob(UNBUNDLED_PACKAGE_FILES, { cwd: source }))
    await cp(join(source, file), join(target, file))
}

if (import.meta.main) {
  const [directory] = process.argv.slice(2)
  if (directory === undefined) throw new Error(`usage: node packaging/${basename(import.meta.filename)} FOLDER`)
  await writeApplicationDirectory(directory)
}
