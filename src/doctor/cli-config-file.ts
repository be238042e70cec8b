import type { ParsedCliConfig } from '../terraform/hcl/cli-config/cli-config.ts'
import type { DoctorContext } from './doctor-context.ts'
import type { DoctorFinding } from './finding.ts'

/** A CLI configuration (`.terraformrc`, `.tofurc`), as the checks receive it. */
export interface LoadedCliConfigFile {
  /** As the user gave it. */
  readonly path: string
  readonly absolutePath: string
  readonly settings: ParsedCliConfig
  /** `FILE:LINE`. */
  readonly formatLocation: (line: number | undefined) => string
  /** The default registry, for provider addresses without a host. */
  readonly registry: string
  readonly context: DoctorContext
}

export interface CliConfigCheckResult {
  readonly findings: readonly DoctorFinding[]
  /** The base URLs of the mirrors that the file points to. */
  readonly mirrors: readonly URL[]
}
