import { LimitedProcess } from '../../base/limited-process/limited-process.ts'
import type { Log } from '../../base/log.ts'
import { MODULE_READER_LIMITS, ModuleReader } from '../mirror/modules/module-reader.ts'

const PROGRAM = new URL(
  import.meta.url.endsWith('.ts') ? './module-reader-process.ts' : './module-reader-process.js',
  import.meta.url,
)

/** Its process starts on first use, and ends with `shutdown`. */
export function createModuleReader(shutdown: AbortSignal, log: Log): ModuleReader {
  return new ModuleReader({ process: new LimitedProcess({ ...MODULE_READER_LIMITS, program: PROGRAM, shutdown }), log })
}
