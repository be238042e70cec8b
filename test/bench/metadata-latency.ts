import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { BenchEnvironment } from './bench-environment.ts'
import { MonitoredProcess } from './monitored-process.ts'

export const PROBE_REQUESTS_PER_SECOND = 500
const PROBE = fileURLToPath(new URL('./paced-probe.ts', import.meta.url))

/**
 * The p99 latency of `url` while `work` runs, in ms.
 * @throws Error if a request fails
 */
export async function measureP99LatencyDuring(
  testbed: BenchEnvironment,
  url: string,
  work: () => Promise<unknown>,
): Promise<number> {
  await using probe = new MonitoredProcess({
    command: [process.execPath, PROBE, url, testbed.caFile, String(PROBE_REQUESTS_PER_SECOND)],
    logFile: join(testbed.directory, 'probe.log'),
  })
  await probe.waitForLine(/^ready$/m)
  await work()
  probe.child.kill('SIGINT')
  const [, ms] = await probe.waitForLine(/^p99 (.+)\n/m)
  return Number(ms)
}
