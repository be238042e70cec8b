import type { ClientSettings } from '../terraform/hcl/client-settings.ts'
import type { CheckContext } from './check-context.ts'
import type { Finding } from './finding.ts'

/** The configuration of a client (`.terraformrc`, `.tofurc`), for the rules that judge it. */
export interface ClientFile {
  /** As the user named it, and resolved. */
  readonly path: string
  readonly absolutePath: string
  readonly settings: ClientSettings
  /** `FILE:LINE`. */
  readonly place: (line: number | undefined) => string
  /** The host of providers that are written without one. */
  readonly registry: string
  readonly context: CheckContext
}

export interface ClientFileFindings {
  readonly findings: readonly Finding[]
  /** Base URLs of mirrors that the file leads to. */
  readonly mirrors: readonly URL[]
}
