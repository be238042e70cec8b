import { ARCHIVE, ARCHIVE_BYTES, publishArchive } from './archives.ts'
import { type BenchMirror, waitForH1 } from './bench-mirror.ts'
import { latencyDuring, PACE } from './document-latency.ts'
import { download } from './load.ts'
import { HOST } from './origin-files.ts'
import { Rounds, spreadOf } from './rounds.ts'
import { atMost, below, quantity, type Row, type Section, times, told } from './row.ts'
import { type Peer, SLOW_RATE, type Stage } from './stage.ts'

const SLOW_ROUNDS = 3
const CONCURRENT_CLIENTS = 100
const CONCURRENT_ROUNDS = 3
const FILE = `releases/${HOST}/bench/archive/1.0.0/linux_amd64/terraform-provider-archive_1.0.0_linux_amd64.zip`

const WARM_UP = { provider: 'bench/warmup', version: '1.0.0' }

const METHOD = `Time until the client has the last byte of an uncached archive of ${ARCHIVE_BYTES / 1e6} MB. No process is pinned to a core.

- The origin is nginx, at full speed or with \`limit_rate ${SLOW_RATE}\`.
- "Verified" is the default: clients get the first byte after the whole archive is verified. "Progressive" is \`archives.delivery: progressive\`.
- The peer is nginx with \`proxy_cache\` and \`proxy_cache_lock\`. It stores the archive without hashing it or syncing it to disk.
- Metadata latency is measured at ${PACE} requests per second during a progressive download.
- The ${CONCURRENT_CLIENTS} concurrent clients use plain HTTP, and must cause only one request to the origin. All other clients use TLS.`

/** How long a client waits for an uncached archive. */
export async function measureCold(stage: Stage): Promise<Section> {
  await publishArchive(stage)
  await stage.publishOnce({ ...WARM_UP, platforms: ['linux_amd64'], archiveBytes: ARCHIVE_BYTES })
  await using peer = await stage.startPeer()
  await stage.archiveFetches()
  const rows = [
    ...(await measureFast(stage, peer)),
    ...(await measureSlow(stage)),
    ...(await measureMetadataLatency(stage)),
    ...(await measureConcurrentClients(stage, peer)),
  ]
  return { title: 'Uncached archives', method: METHOD, rows }
}

async function measureFast(stage: Stage, peer: Peer): Promise<Row[]> {
  const seconds = await Rounds.run(stage.rounds, {
    verified: () => fetchByMirror(stage, {}),
    nginx: () => fetchByNginx(stage, `https://localhost:${peer.ports.cachedOrigin}/`),
  })
  return [told('fast origin, verified, compared with a cache miss in nginx', times(seconds.ratio('verified', 'nginx')))]
}

async function measureSlow(stage: Stage): Promise<Row[]> {
  const seconds = await Rounds.run(Math.min(stage.rounds, SLOW_ROUNDS), {
    mirror: () => fetchByMirror(stage, { slow: true, delivery: 'progressive' }),
    verified: () => fetchByMirror(stage, { slow: true }),
    direct: () => fetchDirectly(stage, stage.origin.slow),
  })
  return [
    atMost('origin at 50 MB/s, progressive, compared with a direct download', 1.05, seconds.ratio('mirror', 'direct')),
    told('origin at 50 MB/s, verified, compared with a direct download', times(seconds.ratio('verified', 'direct'))),
  ]
}

async function measureMetadataLatency(stage: Stage): Promise<Row[]> {
  const latency = async (slow: boolean): Promise<number> => {
    await using mirror = await stage.startMirror({ tls: true, delivery: 'progressive', slow })
    await warmUp(stage, mirror)
    await download(mirror.at('bench/archive/1.0.0.json'), stage)
    const document = mirror.at(`${WARM_UP.provider}/${WARM_UP.version}.json`)
    return await latencyDuring(stage, document, () => download(mirror.at(ARCHIVE), stage))
  }
  const ms = await Rounds.run(Math.min(stage.rounds, SLOW_ROUNDS), {
    fast: () => latency(false),
    slow: () => latency(true),
  })
  await stage.archiveFetches()
  return [
    below('metadata latency, p99, fast origin', 10, 'ms', ms.spread('fast')),
    below('metadata latency, p99, origin at 50 MB/s', 10, 'ms', ms.spread('slow')),
  ]
}

async function measureConcurrentClients(stage: Stage, peer: Peer): Promise<Row[]> {
  const memory: number[] = []
  const alone: number[] = []
  const crowd = await Rounds.run(Math.min(stage.rounds, CONCURRENT_ROUNDS), {
    mirror: async () => {
      alone.push(await fetchByMirror(stage, { tls: false }))
      return fetchByMirror(stage, { tls: false, clients: CONCURRENT_CLIENTS, onPeak: (MB) => memory.push(MB) })
    },
    nginx: () => fetchByNginx(stage, `http://localhost:${peer.ports.cachedOriginPlain}/`, CONCURRENT_CLIENTS),
  })
  return [
    atMost(`${CONCURRENT_CLIENTS} clients, compared with nginx`, 1, crowd.ratio('mirror', 'nginx')),
    told(`${CONCURRENT_CLIENTS} clients, mirror`, quantity(crowd.spread('mirror'), 's')),
    told(`${CONCURRENT_CLIENTS} clients, nginx`, quantity(crowd.spread('nginx'), 's')),
    told(`1 client over plain HTTP, mirror`, quantity(spreadOf(alone), 's')),
    told(`${CONCURRENT_CLIENTS} clients, compared with 1 client`, times(ratioOf(crowd.spread('mirror'), alone))),
    told(`${CONCURRENT_CLIENTS} clients, peak memory`, quantity(spreadOf(memory), 'MB')),
  ]
}

function ratioOf({ median }: { median: number }, alone: readonly number[]): ReturnType<typeof spreadOf> {
  return spreadOf(alone.map((seconds) => median / seconds))
}

async function fetchByMirror(
  stage: Stage,
  options: {
    slow?: boolean
    delivery?: 'progressive'
    tls?: boolean
    clients?: number
    onPeak?: (MB: number) => void
  },
): Promise<number> {
  const { slow = false, tls = true, clients = 1, delivery, onPeak } = options
  await using mirror = await stage.startMirror({
    tls,
    slow,
    ...(delivery === undefined ? {} : { delivery }),
  })
  if (!slow) await warmUp(stage, mirror)
  await download(mirror.at('bench/archive/1.0.0.json'), stage)
  const { seconds } = await download(mirror.at(ARCHIVE), { ...stage, clients })
  onPeak?.(mirror.service.peakMB())
  const fetches = await stage.archiveFetches()
  if (fetches !== 1) throw new Error(`the origin was asked for the archive ${fetches} times`)
  return seconds
}

/** Brings the mirror to a steady state: its code is compiled, and nothing is being hashed. */
async function warmUp(stage: Stage, mirror: BenchMirror): Promise<void> {
  const { provider, version } = WARM_UP
  await download(mirror.at(`${provider}/${version}.json`), stage)
  await download(mirror.at(`${provider}/${version}/linux_amd64/archive.zip`), stage)
  await waitForH1(mirror.at(`${provider}/${version}.json`), stage.caFile)
  await stage.archiveFetches()
}

let misses = 0

async function fetchByNginx(stage: Stage, base: string, clients = 1): Promise<number> {
  misses += 1
  const { seconds } = await download(`${base}${FILE}?miss=${misses}`, { ...stage, clients })
  await stage.archiveFetches()
  return seconds
}

async function fetchDirectly(stage: Stage, port: number): Promise<number> {
  const resolve = `${HOST}:${port}:127.0.0.1`
  const { seconds } = await download(`https://${HOST}:${port}/${FILE}`, { ...stage, resolve })
  await stage.archiveFetches()
  return seconds
}
