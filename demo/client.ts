import { createHash } from 'node:crypto'
import { accessSync, constants } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { globSorted } from './paths.ts'

/** A provider's address and version constraint. */
export interface DemoProviderRequirement {
  readonly name: string
  readonly source: string
  readonly version: string
}

export interface InstallResult {
  readonly ok: boolean
  /** The CLI's output, or the requests that the client sent and their responses. */
  readonly transcript: readonly string[]
}

/** Installs providers through the mirror: the real CLI, or this program in its place. */
export interface DemoClient {
  /** One word for pictures: `terraform`, `tofu`, or `demo` for this program. */
  readonly program: string
  /** E.g. `Terraform 1.13.1`. */
  readonly name: string
  /** What a user would type into a fresh shell first. */
  readonly setUp: string
  /** The command that a user would type in the configuration's directory to get the same effect as `install`. */
  command(options: DemoInstallOptions): string | undefined
  /**
   * Installs the providers that `directory` requires. A rejected download is a result, not an error.
   * @throws the signal's reason
   */
  install(directory: string, options: DemoInstallOptions): Promise<InstallResult>
}

/** `upgrade`: look for newer versions than the lock file has. */
export interface DemoInstallOptions {
  readonly upgrade: boolean
}

/** Where clients install providers, as HOST/NAMESPACE/TYPE/VERSION/PLATFORM. Relative to the configuration. */
export const PROVIDER_INSTALL_DIR = '.terraform/providers'

export const LOCK_FILE = '.terraform.lock.hcl'
export const MAIN_TF_FILE = 'main.tf'

/** The path of the first of these programs that is on the `PATH`. */
export function findProgramOnPath(names: readonly string[], path = process.env.PATH ?? ''): string | undefined {
  const candidates = names.flatMap((name) => path.split(delimiter).map((directory) => join(directory, name)))
  return candidates.find((candidate) => {
    try {
      accessSync(candidate, constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

/** Maps each installed `HOST/NAMESPACE/TYPE/VERSION/PLATFORM` to a digest of its files. */
export async function hashInstalledProviders(directory: string): Promise<Map<string, string>> {
  const cwd = join(directory, PROVIDER_INSTALL_DIR)
  const packages = new Map<string, string>()
  for (const packageDir of await globSorted('*/*/*/*/*', cwd)) {
    const hash = createHash('sha256')
    for (const path of await globSorted('**', join(cwd, packageDir))) {
      const file = join(cwd, packageDir, path)
      if ((await stat(file)).isFile()) hash.update(`${path}\n`).update(await readFile(file))
    }
    packages.set(packageDir, hash.digest('hex'))
  }
  return packages
}

/** All `h1:` and `zh:` hashes in the directory's lock file. */
export async function readLockFileHashes(directory: string): Promise<string[]> {
  const text = await readFile(join(directory, LOCK_FILE), 'utf8').catch(() => '')
  return [...text.matchAll(/"((?:h1|zh):[^"]+)"/g)].map(([, hash = '']) => hash)
}
