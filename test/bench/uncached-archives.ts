import { type BenchEnvironment, type NginxBaseline, SLOW_ORIGIN_RATE } from './bench-environment.ts'
import { type BenchMirror, waitForH1Hash } from './bench-mirror.ts'
import { BENCH_ARCHIVE_BYTES, BENCH_ARCHIVE_PATH, publishBenchArchive } from './cached-archives.ts'
import { startBareServer } from './floors.ts'
import { downloadWithCurl } from './load.ts'
import { measureP99LatencyDuring, PROBE_REQUESTS_PER_SECOND } from './metadata-latency.ts'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const SLOW_ROUNDS = 3
const CONCURRENT_CLIENTS = 100
const CONCURRENT_ROUNDS = 3
const FILE = `releases/${BENCH_REGISTRY_HOST}/bench/archive/1.0.0/linux_amd64/terraform-provider-archive_1.0.0_linux_amd64.zip`

const WARM_UP = { provider: 'bench/warmup', version: '1.0.0' }

const METHOD = `Time until the client has the last byte of an uncached archive of ${BENCH_ARCHIVE_BYTES / 1e6} MB. No process is pinned to a core.

- The origin is nginx, at full speed or with \`limit_rate ${SLOW_ORIGIN_RATE}\`.
- "Verified" is the default: clients get the first byte after the whole archive is verified. "Progressive" is \`archives.delivery: progressive\`.
- The peer is nginx with \`proxy_cache\` and \`proxy_cache_lock\`. It stores the archive without hashing it or syncing it to disk.
- The floor is bare Node.js that receives the archive over TLS, hashes it with SHA-256, writes it and then sends it. A mirror that verifies
  an archive before it delivers it cannot skip any of these steps. Unlike the mirror, the floor does not sync the file to disk.
- Metadata latency is measured at ${PROBE_REQUESTS_PER_SECOND} requests per second during a progressive download.
- The ${CONCURRENT_CLIENTS} concurrent clients use plain HTTP, and must cause only one request to the origin. All other clients use TLS.`

/** How long a client waits for an uncached archive. */
export async function measureUncachedDownloads(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBenchArchive(testbed)
  await testbed.publishOnce({ ...WARM_UP, platforms: ['linux_amd64'], archiveBytes: BENCH_ARCHIVE_BYTES })
  await using peer = await testbed.startPeer()
  await testbed.archiveFetches()
  const rows = [
    ...(await measureFast(testbed, peer)),
    ...(await measureSlow(testbed)),
    ...(await measureMetadataLatency(testbed)),
    ...(await measureConcurrentClients(testbed, peer)),
  ]
  return { title: 'Uncached archives', method: METHOD, rows }
}

async function measureFast(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  const seconds = await BenchmarkRounds.run(testbed.rounds, {
    verified: () => fetchByMirror(testbed, {}),
    nginx: () => fetchByNginx(testbed, `https://localhost:${peer.ports.cachedOrigin}/`),
    floor: () => fetchByBareServer(testbed),
  })
  return [
    rowWithoutTarget(
      'fast origin, verified, compared with a cache miss in nginx',
      formatRatio(seconds.ratio('verified', 'nginx')),
    ),
    rowWithoutTarget('fast origin, verified, compared with the floor', formatRatio(seconds.ratio('verified', 'floor'))),
  ]
}

async function measureSlow(testbed: BenchEnvironment): Promise<BenchReportRow[]> {
  const seconds = await BenchmarkRounds.run(Math.min(testbed.rounds, SLOW_ROUNDS), {
    mirror: () => fetchByMirror(testbed, { slow: true, delivery: 'progressive' }),
    verified: () => fetchByMirror(testbed, { slow: true }),
    direct: () => fetchDirectly(testbed, testbed.origin.slow),
  })
  return [
    rowWithMaxRatio(
      'origin at 50 MB/s, progressive, compared with a direct download',
      1.05,
      seconds.ratio('mirror', 'direct'),
    ),
    rowWithoutTarget(
      'origin at 50 MB/s, verified, compared with a direct download',
      formatRatio(seconds.ratio('verified', 'direct')),
    ),
  ]
}

async function measureMetadataLatency(testbed: BenchEnvironment): Promise<BenchReportRow[]> {
  const latency = async (slow: boolean): Promise<number> => {
    await using mirror = await testbed.startMirror({ tls: true, delivery: 'progressive', slow })
    await warmUp(testbed, mirror)
    await downloadWithCurl(mirror.at('bench/archive/1.0.0.json'), testbed)
    const document = mirror.at(`${WARM_UP.provider}/${WARM_UP.version}.json`)
    return await measureP99LatencyDuring(testbed, document, () =>
      downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), testbed),
    )
  }
  const ms = await BenchmarkRounds.run(Math.min(testbed.rounds, SLOW_ROUNDS), {
    fast: () => latency(false),
    slow: () => latency(true),
  })
  await testbed.archiveFetches()
  return [
    rowWithUpperLimit('metadata latency, p99, fast origin', 10, 'ms', ms.spread('fast')),
    rowWithUpperLimit('metadata latency, p99, origin at 50 MB/s', 10, 'ms', ms.spread('slow')),
  ]
}

async function measureConcurrentClients(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  const memory: number[] = []
  const alone: number[] = []
  const crowd = await BenchmarkRounds.run(Math.min(testbed.rounds, CONCURRENT_ROUNDS), {
    mirror: async () => {
      alone.push(await fetchByMirror(testbed, { tls: false }))
      return fetchByMirror(testbed, { tls: false, clients: CONCURRENT_CLIENTS, onPeak: (MB) => memory.push(MB) })
    },
    nginx: () => fetchByNginx(testbed, `http://localhost:${peer.ports.cachedOriginPlain}/`, CONCURRENT_CLIENTS),
  })
  return [
    rowWithMaxRatio(`${CONCURRENT_CLIENTS} clients, compared with nginx`, 1, crowd.ratio('mirror', 'nginx')),
    rowWithoutTarget(`${CONCURRENT_CLIENTS} clients, mirror`, formatMeasurement(crowd.spread('mirror'), 's')),
    rowWithoutTarget(`${CONCURRENT_CLIENTS} clients, nginx`, formatMeasurement(crowd.spread('nginx'), 's')),
    rowWithoutTarget(`1 client over plain HTTP, mirror`, formatMeasurement(computeMedianAndRange(alone), 's')),
    rowWithoutTarget(
      `${CONCURRENT_CLIENTS} clients, compared with 1 client`,
      formatRatio(ratioOf(crowd.spread('mirror'), alone)),
    ),
    rowWithoutTarget(
      `${CONCURRENT_CLIENTS} clients, peak memory`,
      formatMeasurement(computeMedianAndRange(memory), 'MB'),
    ),
  ]
}

function ratioOf({ median }: { median: number }, alone: readonly number[]): ReturnType<typeof computeMedianAndRange> {
  return computeMedianAndRange(alone.map((seconds) => median / seconds))
}

async function fetchByMirror(
  testbed: BenchEnvironment,
  options: {
    slow?: boolean
    delivery?: 'progressive'
    tls?: boolean
    clients?: number
    onPeak?: (MB: number) => void
  },
): Promise<number> {
  const { slow = false, tls = true, clients = 1, delivery, onPeak } = options
  await using mirror = await testbed.startMirror({
    tls,
    slow,
    ...(delivery === undefined ? {} : { delivery }),
  })
  if (!slow) await warmUp(testbed, mirror)
  await downloadWithCurl(mirror.at('bench/archive/1.0.0.json'), testbed)
  const { seconds } = await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), { ...testbed, clients })
  onPeak?.(mirror.service.peakMB())
  const fetches = await testbed.archiveFetches()
  if (fetches !== 1) throw new Error(`the origin was asked for the archive ${fetches} times`)
  return seconds
}

/** Brings the mirror to a steady state: its code is compiled, and nothing is being hashed. */
async function warmUp(testbed: BenchEnvironment, mirror: BenchMirror): Promise<void> {
  const { provider, version } = WARM_UP
  await downloadWithCurl(mirror.at(`${provider}/${version}.json`), testbed)
  await downloadWithCurl(mirror.at(`${provider}/${version}/linux_amd64/archive.zip`), testbed)
  await waitForH1Hash(mirror.at(`${provider}/${version}.json`), testbed.caFile)
  await testbed.archiveFetches()
}

async function fetchByBareServer(testbed: BenchEnvironment): Promise<number> {
  await using bare = await startBareServer(testbed, { tls: true })
  await downloadWithCurl(bare.archiveUrl(WARM_UP.provider), testbed)
  const { seconds } = await downloadWithCurl(bare.archiveUrl('bench/archive'), testbed)
  await testbed.archiveFetches()
  return seconds
}

let misses = 0

async function fetchByNginx(testbed: BenchEnvironment, base: string, clients = 1): Promise<number> {
  misses += 1
  const { seconds } = await downloadWithCurl(`${base}${FILE}?miss=${misses}`, { ...testbed, clients })
  await testbed.archiveFetches()
  return seconds
}

async function fetchDirectly(testbed: BenchEnvironment, port: number): Promise<number> {
  const resolve = `${BENCH_REGISTRY_HOST}:${port}:127.0.0.1`
  const { seconds } = await downloadWithCurl(`https://${BENCH_REGISTRY_HOST}:${port}/${FILE}`, { ...testbed, resolve })
  await testbed.archiveFetches()
  return seconds
}
