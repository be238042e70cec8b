import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Service } from './service.ts'
import type { Stage } from './stage.ts'

/** How many documents the probe asks for in a second. */
export const PACE = 500
const PROBE = fileURLToPath(new URL('./paced-probe.ts', import.meta.url))

/** Within how many milliseconds 99 of 100 documents arrive while `work` runs. @throws Error if one of them fails */
export async function latencyDuring(stage: Stage, url: string, work: () => Promise<unknown>): Promise<number> {
  await using probe = new Service({
    command: [process.execPath, PROBE, url, stage.caFile, String(PACE)],
    logFile: join(stage.folder, 'probe.log'),
  })
  await probe.line(/^ready$/m)
  await work()
  probe.child.kill('SIGINT')
  const [, ms] = await probe.line(/^p99 (.+)\n/m)
  return Number(ms)
}
