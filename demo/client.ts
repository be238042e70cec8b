import { accessSync, constants } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { DemoMirror } from './mirror.ts'
import type { DemoProject } from './project.ts'

/** One run of `init`. Its paths are relative to the demo's directory. */
export interface Installation {
  readonly project: DemoProject
  /** The mirror or sidecar that `cliConfigFile` leads to. */
  readonly server: DemoMirror
  readonly cliConfigFile: string
  /** The CA to trust, if the server uses TLS. */
  readonly caFile?: string
  /** Look for newer versions than the lock file has. */
  readonly upgrade?: boolean
}

export interface InstallResult {
  readonly ok: boolean
  /** What the client installed, or why it failed. */
  readonly transcript: readonly string[]
}

/** Installs providers and modules: the real CLI, or this program in its place. */
export interface DemoClient {
  /** `terraform`, `tofu`, or `the demo` for this program. */
  readonly program: string
  /** E.g. `Terraform 1.13.1`. */
  readonly name: string
  /** The lines that a user would type in the demo's directory to get the same effect as `install`, if there are any. */
  command(installation: Installation): string[]
  /**
   * Installs what the project requires. A rejected download is a result, not an error.
   * @throws the signal's reason
   */
  install(installation: Installation): Promise<InstallResult>
}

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
