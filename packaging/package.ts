import { chmod, cp, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { writeApplicationDirectory } from './application.ts'
import { computeFileSha256, findBuildTime, writeReproducibleTarball } from './archive.ts'
import { PROJECT_ROOT } from './bundle.ts'
import { type CpuArchitecture, getNodePackagePath, writeNodeRuntime } from './node-runtime.ts'
import { createSbom } from './sbom.ts'

export const PACKAGE_ARCHITECTURES: readonly CpuArchitecture[] = ['x64', 'arm64']

/** Files of the project that go into the package as they are. */
const COPIED: Readonly<Record<string, string>> = {
  'packaging/files/terramirror': 'terramirror',
  'packaging/files/README.md': 'README.md',
  'config.example.yaml': 'config.example.yaml',
  'deploy/systemd/terramirror.service': 'systemd/terramirror.service',
}

export interface OfflinePackageOptions {
  readonly architecture: CpuArchitecture
  /** The output directory. It is created if necessary. */
  readonly directory: string
  /** The modification time of every file, in seconds. */
  readonly time: number
  /** The gzip compression level. Default: 6. */
  readonly level?: number
}

/**
 * Writes `terramirror-VERSION-linux-ARCHITECTURE.tar.gz`, with Node.js, the program and the accompanying files. It runs
 * on a machine without Node.js, npm or a network. See docs/install.md.
 * @returns the path of the file
 */
export async function writeOfflinePackage({
  architecture,
  directory,
  ...options
}: OfflinePackageOptions): Promise<string> {
  const parent = await mkdtemp(join(tmpdir(), 'terramirror-package-'))
  try {
    const { manifest, packages } = await writeApplicationDirectory(join(parent, 'application'))
    const name = `${manifest.name}-${manifest.version}-linux-${architecture}`
    const root = join(parent, name)
    await mkdir(root)
    await cp(join(parent, 'application'), join(root, 'lib'), { recursive: true })
    await writeNodeRuntime(architecture, join(root, 'node'))
    for (const [from, to] of Object.entries(COPIED)) await cp(join(PROJECT_ROOT, from), join(root, to))
    await chmod(join(root, 'terramirror'), 0o755)
    await rm(join(root, 'lib/sbom.cdx.json'))
    await writeFile(
      join(root, 'sbom.cdx.json'),
      createSbom(manifest, [...packages, getNodePackagePath(architecture)].sort()),
    )
    await writeFile(join(root, 'SHA256SUMS'), await computeDirectoryChecksums(root))
    await mkdir(directory, { recursive: true })
    const file = join(directory, `${name}.tar.gz`)
    await writeReproducibleTarball(file, { parent, name, ...options })
    return file
  } finally {
    await rm(parent, { recursive: true, force: true })
  }
}

/** Returns a line in the format of `sha256sum --check` for each file under `root`, sorted by path. */
export async function computeDirectoryChecksums(root: string): Promise<string> {
  const entries = await readdir(root, { recursive: true, withFileTypes: true })
  const files = entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
  const lines: string[] = []
  for (const file of files.sort()) lines.push(`${await computeFileSha256(file)}  ${relative(root, file)}\n`)
  return lines.join('')
}

/** `npm run package [-- x64 arm64]`: writes the packages and their `SHA256SUMS` to `build`. */
async function main(requested: readonly string[]): Promise<void> {
  if (requested.some((name) => !(PACKAGE_ARCHITECTURES as readonly string[]).includes(name))) {
    process.stderr.write(
      `usage: npm run package [-- ${PACKAGE_ARCHITECTURES.join(' ')}]\nWrites build/terramirror-VERSION-linux-ARCHITECTURE.tar.gz\n`,
    )
    process.exitCode = requested.includes('--help') ? 0 : 2
    return
  }
  const directory = join(PROJECT_ROOT, 'build')
  const time = await findBuildTime(process.env)
  for (const architecture of PACKAGE_ARCHITECTURES) {
    if (requested.length > 0 && !requested.includes(architecture)) continue
    const file = await writeOfflinePackage({ architecture, directory, time })
    process.stdout.write(`${relative(process.cwd(), file)}\n`)
  }
  // Also lists the archives that an earlier run left.
  await writeFile(join(directory, 'SHA256SUMS'), await computeArchiveChecksums(directory))
}

async function computeArchiveChecksums(directory: string): Promise<string> {
  const names = (await readdir(directory)).filter((name) => name.endsWith('.tar.gz')).sort()
  const lines: string[] = []
  for (const name of names) lines.push(`${await computeFileSha256(join(directory, name))}  ${name}\n`)
  return lines.join('')
}

if (import.meta.main) await main(process.argv.slice(2))
