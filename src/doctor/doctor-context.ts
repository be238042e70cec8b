import type { Log } from '../base/log.ts'
import type { Config } from '../config/schema.ts'

export interface DoctorContext {
  readonly config: Config
  readonly env: NodeJS.ProcessEnv
  /** The URL at which clients reach the mirror, ending with `/`. Undefined if unknown. */
  readonly baseUrl: URL | undefined
  /** No origin is contacted. */
  readonly isOffline: boolean
  /** The mirror of this configuration runs on this machine, as far as this user can tell. */
  readonly isRunning: boolean
  /** The mirror's user, if the current user cannot access the mirror's files. */
  readonly otherUser: string | undefined
  /** Providers to request from their origins and from the mirror, besides the well-known and the cached ones. */
  readonly providers: readonly string[]
  readonly now: () => Date
  /** A silent logger for the server code that the checks reuse. */
  readonly log: Log
}
