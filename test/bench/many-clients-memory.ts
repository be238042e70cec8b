import type { BenchEnvironment } from './bench-environment.ts'
import { waitForH1Hash } from './bench-mirror.ts'
import { downloadWithCurl } from './load.ts'
import { BenchmarkRounds } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, rowWithoutTarget, rowWithUpperLimit } from './row.ts'

const CLIENTS = 200
const ROUNDS = 3
const ARCHIVE_BYTES = 10_000_000
const ARCHIVE = 'bench/crowd/1.0.0/linux_amd64/archive.zip'

const PLATFORMS = Array.from({ length: 40 }, (_, index) => `linux_arch${index}`)

const METHOD = `Peak resident memory while clients download a cached archive of ${ARCHIVE_BYTES / 1e6} MB over TLS, all at once. The process is newly started, except
in the rows that say "after a fetch". After a fetch, it has also loaded the code for origins and signatures, and started the thread for \`h1:\`.
Clients share buffers only if they download the same archive.`

export async function measureMemoryWithManyClients(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await testbed.publishOnce({
    provider: 'bench/crowd',
    version: '1.0.0',
    platforms: ['linux_amd64'],
    archiveBytes: ARCHIVE_BYTES,
  })
  await testbed.publishOnce({
    provider: 'bench/many',
    version: '1.0.0',
    platforms: PLATFORMS,
    archiveBytes: ARCHIVE_BYTES,
  })
  const memory = new BenchmarkRounds<'different' | 'idle' | 'afterFetch' | 'all' | 'each'>()
  for (let round = 0; round < Math.min(testbed.rounds, ROUNDS); round++) {
    const { dataDir, idleMB, peakMB } = await serve(testbed, CLIENTS)
    const half = await serve(testbed, CLIENTS / 2, dataDir)
    const all = await serve(testbed, CLIENTS, dataDir)
    memory.add('idle', idleMB)
    memory.add('afterFetch', peakMB)
    memory.add('different', await serveDifferent(testbed))
    memory.add('all', all.peakMB)
    memory.add('each', (all.peakMB - half.peakMB) / (CLIENTS / 2))
  }
  const rows = [
    rowWithUpperLimit(`${CLIENTS} clients`, 180, 'MB', memory.spread('all')),
    rowWithoutTarget(`${CLIENTS} clients, right after a fetch`, formatMeasurement(memory.spread('afterFetch'), 'MB')),
    // The section `memory` compares the idle process with its floor.
    rowWithUpperLimit(
      `${CLIENTS} clients, right after a fetch, above idle`,
      90,
      'MB',
      memory.difference('afterFetch', 'idle'),
    ),
    rowWithoutTarget(
      `${CLIENTS} clients of ${PLATFORMS.length} archives, right after a fetch of each`,
      formatMeasurement(memory.spread('different'), 'MB'),
    ),
    rowWithoutTarget(
      `each additional client from ${CLIENTS / 2} to ${CLIENTS}`,
      formatMeasurement(memory.spread('each'), 'MB'),
    ),
  ]
  return { title: 'Memory with many clients', method: METHOD, rows }
}

async function serveDifferent(testbed: BenchEnvironment): Promise<number> {
  await using mirror = await testbed.startMirror({ tls: true })
  const urls = PLATFORMS.map((platform) => mirror.at(`bench/many/1.0.0/${platform}/archive.zip`))
  for (const url of urls) await downloadWithCurl(url, testbed)
  await Promise.all(urls.map((url) => downloadWithCurl(url, { ...testbed, clients: CLIENTS / urls.length })))
  return mirror.service.peakMB()
}

/** Without `dataDir`, the mirror fetches the archive first. */
async function serve(
  testbed: BenchEnvironment,
  clients: number,
  dataDir?: string,
): Promise<{ dataDir: string; idleMB: number; peakMB: number }> {
  await using mirror = await testbed.startMirror({ tls: true, ...(dataDir === undefined ? {} : { dataDir }) })
  const idleMB = mirror.service.residentMB()
  await downloadWithCurl(mirror.at(ARCHIVE), testbed)
  if (dataDir === undefined) await waitForH1Hash(mirror.at('bench/crowd/1.0.0.json'), testbed.caFile)
  await downloadWithCurl(mirror.at(ARCHIVE), { ...testbed, clients })
  return { dataDir: mirror.dataDir, idleMB, peakMB: mirror.service.peakMB() }
}
