import type { Log } from '../base/log.ts'
import type { Config } from '../config/schema.ts'

export interface CheckContext {
  readonly config: Config
  readonly env: NodeJS.ProcessEnv
  /** Where clients reach the mirror, ending with `/`; undefined if nothing says so. */
  readonly baseUrl: URL | undefined
  /** No origin is contacted. */
  readonly isOffline: boolean
  /** The mirror of this configuration runs on this machine, as far as this user can tell. */
  readonly isRunning: boolean
  /** The user of the mirror, if its files are closed to the one who runs this. */
  readonly otherUser: string | undefined
  /** Providers to request from their origins and from the mirror, besides the well-known and the cached ones. */
  readonly providers: readonly string[]
  readonly now: () => Date
  /** For parts of the mirror that are used; says nothing. */
  readonly log: Log
}
