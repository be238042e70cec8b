import type { CacheReader } from './cache-reader.ts'
import type { DemoClient } from './client.ts'
import type { DemoDirectory } from './demo-directory.ts'
import type { DemoMirror } from './mirror.ts'
import type { DemoOrigin } from './origin.ts'
import type { DemoScreen } from './screen.ts'

/** The processes and resources that every step of the demo uses. */
export interface DemoContext {
  readonly screen: DemoScreen
  readonly directory: DemoDirectory
  readonly origin: DemoOrigin
  readonly mirror: DemoMirror
  readonly client: DemoClient
  readonly cache: CacheReader
  readonly signal: AbortSignal
}
