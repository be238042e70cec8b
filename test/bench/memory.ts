import { setTimeout as sleep } from 'node:timers/promises'
import type { BenchEnvironment } from './bench-environment.ts'
import { waitForH1Hash } from './bench-mirror.ts'
import { BENCH_ARCHIVE_PATH, publishBenchArchive } from './cached-archives.ts'
import { startBareServer } from './floors.ts'
import { downloadWithCurl } from './load.ts'
import { BenchmarkRounds } from './rounds.ts'
import {
  type BenchReportSection,
  formatMeasurement,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'

const REST_MS = 3_000
const DOWNLOADS = 32
const ROUNDS = 3

/** The mirror adds its own code and libraries to the floor, and uses more parts of Node.js. */
const MAX_IDLE_RATIO = 1.9

const METHOD = `Resident memory of the process, with the options of \`npm start\`. The idle figure is taken ${REST_MS / 1_000} s after startup. The other two are
peaks: while ${DOWNLOADS} clients download, and while an archive of 150 MB is fetched, verified and hashed.
The floor is an idle HTTPS server in bare Node.js. Most of it is the pages of the \`node\` program, which processes share.`

/** How much memory a mirror takes. */
export async function measureMemory(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBenchArchive(testbed)
  await using bare = await startBareServer(testbed, { tls: true })
  const memory = new BenchmarkRounds<'floor' | 'idle' | 'serving' | 'fetching'>()
  for (let round = 0; round < Math.min(testbed.rounds, ROUNDS); round++) {
    const { dataDir, peakMB } = await fetchOnce(testbed)
    memory.add('fetching', peakMB)
    await using mirror = await testbed.startMirror({ tls: true, dataDir })
    await sleep(REST_MS)
    memory.add('floor', bare.service.residentMB())
    memory.add('idle', mirror.service.residentMB())
    await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), { ...testbed, clients: DOWNLOADS })
    memory.add('serving', mirror.service.peakMB())
  }
  const serving = `${DOWNLOADS} downloads of a cached archive`
  const rows = [
    rowWithoutTarget('the floor', formatMeasurement(memory.spread('floor'), 'MB')),
    rowWithoutTarget('idle', formatMeasurement(memory.spread('idle'), 'MB')),
    rowWithoutTarget(serving, formatMeasurement(memory.spread('serving'), 'MB')),
    rowWithoutTarget('fetching an archive', formatMeasurement(memory.spread('fetching'), 'MB')),
    rowWithMaxRatio('idle, compared with the floor', MAX_IDLE_RATIO, memory.ratio('idle', 'floor')),
    rowWithUpperLimit(`${serving}, above idle`, 30, 'MB', memory.difference('serving', 'idle')),
    rowWithUpperLimit('fetching an archive, above idle', 50, 'MB', memory.difference('fetching', 'idle')),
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
