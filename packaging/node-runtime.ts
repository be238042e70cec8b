import { execFile } from 'node:child_process'
import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { PROJECT_ROOT } from './bundle.ts'
import { getLockedNpmPackage } from './lock-file.ts'
import { createNestedNpmEnv } from './npm-environment.ts'

/** The CPU architecture, as Node.js names it. */
export type CpuArchitecture = 'x64' | 'arm64'

/** The directory of the npm package that contains Node.js, relative to the project root. */
export function getNodePackagePath(architecture: CpuArchitecture): string {
  return `node_modules/node-linux-${architecture}`
}

/**
 * Writes `bin/node` and its `LICENSE` into `directory`, in the lock file's version, as verified by npm. If the package
 * is not installed because this machine has a different architecture, npm downloads it.
 * @throws Error from npm, or if the installed version differs from the lock file
 */
export async function writeNodeRuntime(architecture: CpuArchitecture, directory: string): Promise<void> {
  const installed = join(PROJECT_ROOT, getNodePackagePath(architecture))
  if (process.arch === architecture && (await readPackageVersion(installed)) !== undefined) {
    return copyRuntime(installed, architecture, directory)
  }
  const tempDirectory = await mkdtemp(join(tmpdir(), 'terramirror-node-'))
  try {
    await install(architecture, tempDirectory)
    await copyRuntime(join(tempDirectory, getNodePackagePath(architecture)), architecture, directory)
  } finally {
    await rm(tempDirectory, { recursive: true, force: true })
  }
}

async function copyRuntime(source: string, architecture: CpuArchitecture, directory: string): Promise<void> {
  const { version } = getLockedNpmPackage(getNodePackagePath(architecture))
  const found = await readPackageVersion(source)
  if (found !== version) throw new Error(`${source} has version ${found}, the lock file wants ${version}: run npm ci`)
  await mkdir(join(directory, 'bin'), { recursive: true })
  for (const file of ['bin/node', 'LICENSE']) await cp(join(source, file), join(directory, file), { dereference: true })
}

async function readPackageVersion(directory: string): Promise<string | undefined> {
  const text = await readFile(join(directory, 'package.json'), 'utf8').catch(() => undefined)
  return text === undefined ? undefined : (JSON.parse(text) as { version: string }).version
}

/** Installs only this package, verified against the integrity hash in our lock file. */
async function install(architecture: CpuArchitecture, tempDirectory: string): Promise<void> {
  const directory = getNodePackagePath(architecture)
  const locked = getLockedNpmPackage(directory)
  // npm installs a package for another architecture only as an optional dependency.
  const optionalDependencies = { [`node-linux-${architecture}`]: locked.version }
  const manifest = { name: 'node-runtime', version: '0.0.0', optionalDependencies }
  const lockFile = { ...manifest, lockfileVersion: 3, packages: { '': manifest, [directory]: locked } }
  await writeFile(join(tempDirectory, 'package.json'), JSON.stringify(manifest))
  await writeFile(join(tempDirectory, 'package-lock.json'), JSON.stringify(lockFile))
  const options = [
    '--loglevel',
    'error',
    '--ignore-scripts',
    '--no-fund',
    '--no-audit',
    '--os',
    'linux',
    '--cpu',
    architecture,
  ]
  await promisify(execFile)('npm', ['ci', ...options], { cwd: tempDirectory, env: createNestedNpmEnv(process.env) })
}
