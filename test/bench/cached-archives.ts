import { join } from 'node:path'
import type { BenchEnvironment } from './bench-environment.ts'
import { type BenchMirror, waitForH1Hash } from './bench-mirror.ts'
import { downloadWithCurl } from './load.ts'
import { CLIENT_CPU, type MonitoredProcess, SERVER_CPU } from './monitored-process.ts'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMinRatio,
  rowWithoutTarget,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

/** The archive that is used wherever only its size matters. */
export const BENCH_ARCHIVE_PATH = 'bench/archive/1.0.0/linux_amd64/archive.zip'
export const BENCH_ARCHIVE_BYTES = 150_000_000

const CLIENTS = [1, 8, 32] as const
/** So that a single client is busy for long enough to be measured. */
const DOWNLOADS_PER_CLIENT = { 1: 4, 8: 1, 32: 1 } as const
/** The rounds with 32 clients, for nginx too. More rounds do not change the ratio. */
const ROUNDS_OF_32 = 3

const METHOD = `Clients download a cached archive of ${BENCH_ARCHIVE_BYTES / 1e6} MB over TLS 1.3. \`curl\` runs on one core, with \`-Z\` for several clients, and the server runs on the
other core. nginx serves the same bytes with the same certificate and \`sendfile\`. The clients start together, so the mirror reads most chunks
once for all of them.`

/** How fast cached archives are served over TLS, compared with nginx. */
export async function measureCachedArchiveThroughput(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBenchArchive(testbed)
  await using peer = await testbed.startPeer(SERVER_CPU)
  await using mirror = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  await warmUp(testbed, mirror)
  const path = new URL(mirror.at(BENCH_ARCHIVE_PATH)).pathname
  await testbed.copyToPeer(path, getOriginArchivePath(testbed, 'bench/archive'))
  const nginx = { url: `https://localhost:${peer.ports.filesTls}${path}`, service: peer.service }
  const rows: BenchReportRow[] = []
  for (const clients of CLIENTS) {
    const count = clients === 32 ? Math.min(ROUNDS_OF_32, testbed.rounds) : testbed.rounds
    const cpu: number[] = []
    const peaks: number[] = []
    const load = async (name: 'mirror' | 'nginx', url: string, service: MonitoredProcess): Promise<number> => {
      service.resetPeak()
      const before = service.cpuSeconds()
      const { bytes, seconds } = await downloadWithCurl(url, {
        ...testbed,
        clients,
        repetitions: DOWNLOADS_PER_CLIENT[clients],
        cpu: CLIENT_CPU,
      })
      if (name === 'mirror') cpu.push((1e9 * (service.cpuSeconds() - before)) / bytes)
      if (name === 'mirror') peaks.push(service.peakMB())
      return bytes / seconds / 1e6
    }
    const rates = await BenchmarkRounds.run(count, {
      mirror: () => load('mirror', mirror.at(BENCH_ARCHIVE_PATH), mirror.service),
      nginx: () => load('nginx', nginx.url, nginx.service),
    })
    const who = clients === 1 ? '1 client' : `${clients} clients`
    const ratio = rates.ratio('mirror', 'nginx')
    rows.push(
      clients === 32
        ? rowWithoutTarget(`${who}, compared with nginx`, formatRatio(ratio))
        : rowWithMinRatio(`${who}, compared with nginx`, 0.95, ratio),
      rowWithoutTarget(`${who}, mirror`, formatMeasurement(rates.spread('mirror'), 'MB/s')),
    )
    if (clients === 8)
      rows.push(rowWithoutTarget(`${who}, CPU time per GB`, formatMeasurement(computeMedianAndRange(cpu), 's')))
    if (clients === 32)
      rows.push(
        rowWithoutTarget(
          `${who}, peak memory after fetching the archive`,
          formatMeasurement(computeMedianAndRange(peaks), 'MB'),
        ),
      )
  }
  return { title: 'Cached archives', method: METHOD, rows }
}

/** Publishes the archive at the origin, once. */
export async function publishBenchArchive(testbed: BenchEnvironment): Promise<void> {
  await testbed.publishOnce({
    provider: 'bench/archive',
    version: '1.0.0',
    platforms: ['linux_amd64'],
    archiveBytes: BENCH_ARCHIVE_BYTES,
  })
}

/** The path of a provider's linux_amd64 archive in the origin's files. */
export function getOriginArchivePath({ files }: BenchEnvironment, provider: string): string {
  const type = provider.split('/')[1]
  const name = `terraform-provider-${type}_1.0.0_linux_amd64.zip`
  return join(files.root, 'releases', BENCH_REGISTRY_HOST, provider, '1.0.0', 'linux_amd64', name)
}

/** Makes the mirror cache the archive and its metadata, including `h1:`. */
async function warmUp(testbed: BenchEnvironment, mirror: BenchMirror): Promise<void> {
  await downloadWithCurl(mirror.at('bench/archive/1.0.0.json'), testbed)
  await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), testbed)
  await waitForH1Hash(mirror.at('bench/archive/1.0.0.json'), testbed.caFile)
}
