import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Service } from './service.ts'
import type { Stage } from './stage.ts'

export const PACE = 500
const PROBE = fileURLToPath(new URL('./paced-probe.ts', import.meta.url))

/**
 * The p99 latency of `url` while `work` runs, in ms.
 * @throws Error if a request fails
 */
export async function latencyDuring(stage: Stage, url: string, work: () => Promise<unknown>): Promise<number> {
  await using probe = new Service({
    command: [process.execPath, PROBE, url, stage.caFile, String(PACE)],
    logFile: join(stage.directory, 'probe.log'),
  })
  await probe.waitForLine(/^ready$/m)
  await work()
  probe.child.kill('SIGINT')
  const [, ms] = await probe.waitForLine(/^p99 (.+)\n/m)
  return Number(ms)
}
