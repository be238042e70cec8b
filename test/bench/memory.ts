import { setTimeout as sleep } from 'node:timers/promises'
import type { BenchEnvironment } from './bench-environment.ts'
import { waitForH1Hash } from './bench-mirror.ts'
import { BENCH_ARCHIVE_PATH, publishBenchArchive } from './cached-archives.ts'
import { downloadWithCurl } from './load.ts'
import { computeMedianAndRange } from './rounds.ts'
import { type BenchReportRow, type BenchReportSection, rowWithUpperLimit } from './row.ts'

const REST_MS = 3_000
const DOWNLOADS = 32
const ROUNDS = 3

const METHOD = `Resident memory of the process, with the options of \`npm start\`. The idle figure is taken ${REST_MS / 1_000} s after startup. The other two are
peaks: while ${DOWNLOADS} clients download, and while an archive of 150 MB is fetched, verified and hashed.`

/** How much memory a mirror takes. */
export async function measureMemory(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBenchArchive(testbed)
  const idle: number[] = []
  const busy: number[] = []
  const cold: number[] = []
  for (let round = 0; round < Math.min(testbed.rounds, ROUNDS); round++) {
    const { dataDir, peakMB } = await fetchOnce(testbed)
    cold.push(peakMB)
    await using mirror = await testbed.startMirror({ tls: true, dataDir })
    await sleep(REST_MS)
    idle.push(mirror.service.residentMB())
    await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), { ...testbed, clients: DOWNLOADS })
    busy.push(mirror.service.peakMB())
  }
  const rows: BenchReportRow[] = [
    rowWithUpperLimit('idle', 90, 'MB', computeMedianAndRange(idle)),
    rowWithUpperLimit(`${DOWNLOADS} downloads of a cached archive`, 120, 'MB', computeMedianAndRange(busy)),
    rowWithUpperLimit('fetching an archive', 140, 'MB', computeMedianAndRange(cold)),
  ]
  return { title: 'Memory', method: METHOD, rows }
}

/** Starts a mirror, has it fetch the archive, and stops it. */
async function fetchOnce(testbed: BenchEnvironment): Promise<{ dataDir: string; peakMB: number }> {
  await using mirror = await testbed.startMirror({ tls: true })
  await downloadWithCurl(mirror.at('bench/archive/1.0.0.json'), testbed)
  await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), testbed)
  await waitForH1Hash(mirror.at('bench/archive/1.0.0.json'), testbed.caFile)
  return { dataDir: mirror.dataDir, peakMB: mirror.service.peakMB() }
}
