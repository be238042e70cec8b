import type { ClientSettings } from '../terraform/hcl/client-settings.ts'
import type { CheckContext } from './check-context.ts'
import type { Finding } from './finding.ts'

/** A CLI configuration (`.terraformrc`, `.tofurc`), as the checks receive it. */
export interface ClientFile {
  /** As the user gave it. */
  readonly path: string
  readonly absolutePath: string
  readonly settings: ClientSettings
  /** `FILE:LINE`. */
  readonly formatLocation: (line: number | undefined) => string
  /** The default registry, for provider addresses without a host. */
  readonly registry: string
  readonly context: CheckContext
}

export interface ClientFileFindings {
  readonly findings: readonly Finding[]
  /** The base URLs of the mirrors that the file points to. */
  readonly mirrors: readonly URL[]
}
