import type { BenchEnvironment, NginxBaseline } from './bench-environment.ts'
import { runWrkLoadTest } from './load.ts'
import { type MonitoredProcess, SERVER_CPU } from './monitored-process.ts'
import { BenchmarkRounds } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMinRatio,
  rowWithoutTarget,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const SECONDS = 2
export const METADATA_BENCH_PLATFORMS = [
  ...['darwin_amd64', 'darwin_arm64', 'freebsd_386', 'freebsd_amd64', 'freebsd_arm', 'freebsd_arm64', 'linux_386'],
  ...['linux_amd64', 'linux_arm', 'linux_arm64', 'openbsd_amd64', 'windows_386', 'windows_amd64'],
]
const OLD_VERSIONS = Array.from({ length: 399 }, (_, each) => `0.${Math.floor(each / 20)}.${each % 20}`)
export const VERSION_JSON_PATH = 'bench/documents/1.0.0.json'
const INDEX_JSON_PATH = 'bench/documents/index.json'

const METHOD = `\`wrk -t1 -c64\` runs on one core and the server on the other, for ${SECONDS} s each time. The provider has ${METADATA_BENCH_PLATFORMS.length} platforms and 400
versions. nginx serves the same bytes as the mirror, either from files with \`open_file_cache\` ("static") or from its \`proxy_cache\`.
In the "logged" rows, both servers write a line to a file for each request. Requests use plain HTTP, unless a row says TLS.
The "registry" rows use the provider registry protocol, and the others the network mirror protocol.`

/** The URL to request, and the process that serves it. */
export interface Candidate {
  readonly url: string
  readonly service: MonitoredProcess
  readonly headers?: Record<string, string>
}

/** Metadata requests per second, compared with nginx. */
export async function measureMetadataThroughput(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishDocuments(testbed)
  await using peer = await testbed.startPeer(SERVER_CPU)
  const rows = [
    ...(await measurePlain(testbed, peer)),
    ...(await measureTls(testbed, peer)),
    ...(await measureLogged(testbed, peer)),
    ...(await measureRegistry(testbed, peer)),
  ]
  return { title: 'Metadata', method: METHOD, rows }
}

/** Publishes the provider `bench/documents`. */
export async function publishDocuments(testbed: BenchEnvironment): Promise<void> {
  await testbed.publishOnce(
    { provider: 'bench/documents', version: '1.0.0', platforms: METADATA_BENCH_PLATFORMS },
    OLD_VERSIONS,
  )
}

async function measurePlain(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  await using mirror = await testbed.startMirror({ tls: false, cpu: SERVER_CPU })
  const rows: BenchReportRow[] = []
  const paths = { '`VERSION.json`': VERSION_JSON_PATH, ...(!testbed.isForPage && { '`index.json`': INDEX_JSON_PATH }) }
  for (const [what, path] of Object.entries(paths)) {
    const bytes = await copyDocument(testbed, mirror.at(path))
    const { rate, cpu } = await compareThroughput(testbed.rounds, {
      mirror: { url: mirror.at(path), service: mirror.service },
      compressed: { url: mirror.at(path), service: mirror.service, headers: { 'Accept-Encoding': 'gzip' } },
      static: atPeer(peer, peer.ports.files, mirror.at(path)),
      cache: atPeer(peer, peer.ports.cached, mirror.at(path)),
    })
    rows.push(
      rowWithMinRatio(`${what} (${bytes} bytes), compared with nginx static`, 0.6, rate.ratio('mirror', 'static')),
      rowWithMinRatio(`${what}, compared with nginx \`proxy_cache\``, 1, rate.ratio('mirror', 'cache')),
      rowWithoutTarget(`${what}, mirror`, formatMeasurement(rate.spread('mirror'), 'requests/s')),
      rowWithoutTarget(`${what}, mirror, with gzip`, formatMeasurement(rate.spread('compressed'), 'requests/s')),
      rowWithoutTarget(`${what}, CPU time per request`, formatMeasurement(cpu.spread('mirror'), 'µs')),
      rowWithoutTarget(`${what}, CPU time compared with nginx static`, formatRatio(cpu.ratio('mirror', 'static'))),
      rowWithoutTarget(
        `${what}, CPU time compared with nginx \`proxy_cache\``,
        formatRatio(cpu.ratio('mirror', 'cache')),
      ),
    )
  }
  return rows
}

async function measureTls(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  await using mirror = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  const url = mirror.at(VERSION_JSON_PATH)
  const { rate } = await compareThroughput(testbed.rounds, {
    mirror: { url, service: mirror.service },
    static: atPeer(peer, peer.ports.filesTls, url),
  })
  return [
    rowWithoutTarget(
      '`VERSION.json` over TLS, compared with nginx static',
      formatRatio(rate.ratio('mirror', 'static')),
    ),
  ]
}

async function measureLogged(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  await using mirror = await testbed.startMirror({ tls: false, cpu: SERVER_CPU, accessLog: true })
  const url = mirror.at(VERSION_JSON_PATH)
  const { rate, cpu } = await compareThroughput(testbed.rounds, {
    mirror: { url, service: mirror.service },
    static: atPeer(peer, peer.ports.filesLogged, url),
  })
  return [
    rowWithMinRatio('`VERSION.json` logged, compared with nginx static, logged', 0.7, rate.ratio('mirror', 'static')),
    rowWithoutTarget(
      '`VERSION.json` logged, CPU time compared with nginx static',
      formatRatio(cpu.ratio('mirror', 'static')),
    ),
  ]
}

async function measureRegistry(testbed: BenchEnvironment, peer: NginxBaseline): Promise<BenchReportRow[]> {
  await using plain = await testbed.startMirror({ tls: false })
  await using mirror = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  const rows: BenchReportRow[] = []
  for (const [name, end] of Object.entries({ versions: 'versions', download: '1.0.0/download/linux/amd64' })) {
    const path = `v1/providers/${BENCH_REGISTRY_HOST}/bench/documents/${end}`
    const bytes = await copyDocument(testbed, plain.url + path)
    const url = mirror.url + path
    const { rate, cpu } = await compareThroughput(testbed.rounds, {
      mirror: { url, service: mirror.service },
      compressed: { url, service: mirror.service, headers: { 'Accept-Encoding': 'gzip' } },
      static: atPeer(peer, peer.ports.filesTls, url),
    })
    const what = `registry, \`${name}\` over TLS`
    const comparison = `${what} (${bytes} bytes), compared with nginx static`
    const ratio = rate.ratio('mirror', 'static')
    rows.push(
      name === 'download' ? rowWithMinRatio(comparison, 0.25, ratio) : rowWithoutTarget(comparison, formatRatio(ratio)),
      rowWithoutTarget(`${what}, with gzip`, formatMeasurement(rate.spread('compressed'), 'requests/s')),
      rowWithoutTarget(`${what}, with gzip, CPU time per request`, formatMeasurement(cpu.spread('compressed'), 'µs')),
    )
  }
  return rows
}

function atPeer({ service }: NginxBaseline, port: number, mirrorUrl: string): Candidate {
  const url = new URL(mirrorUrl)
  url.port = String(port)
  return { url: url.href, service }
}

/** Requests per second of each candidate, and its CPU time for a request in µs, interleaved. */
export async function compareThroughput<Name extends string>(
  count: number,
  candidates: Readonly<Record<Name, Candidate>>,
): Promise<{ rate: BenchmarkRounds<Name>; cpu: BenchmarkRounds<Name> }> {
  const cpu = new BenchmarkRounds<Name>()
  const load = async (name: Name, seconds: number): Promise<{ rate: number; cpuUs: number }> => {
    const { url, service, headers } = candidates[name]
    const before = service.cpuSeconds()
    const { requests, requestsPerSecond } = await runWrkLoadTest(url, { seconds, ...(headers ? { headers } : {}) })
    return { rate: requestsPerSecond, cpuUs: (1e6 * (service.cpuSeconds() - before)) / requests }
  }
  const names = Object.keys(candidates) as Name[]
  // Warm up, so that the code is compiled and the caches are full.
  for (const name of names) await load(name, 1)
  const entries = names.map((name): [Name, () => Promise<number>] => [
    name,
    async () => {
      const { rate, cpuUs } = await load(name, SECONDS)
      cpu.add(name, cpuUs)
      return rate
    },
  ])
  const rate = await BenchmarkRounds.run(count, Object.fromEntries(entries) as Record<Name, () => Promise<number>>)
  return { rate, cpu }
}

/** Copies the mirror's response to the peer, and returns its size in bytes. */
async function copyDocument(testbed: BenchEnvironment, url: string): Promise<number> {
  const response = await fetch(url)
  if (response.status !== 200) throw new Error(`${url}: ${response.status} ${await response.text()}`)
  const bytes = new Uint8Array(await response.arrayBuffer())
  await testbed.copyToPeer(new URL(url).pathname, bytes)
  return bytes.length
}
