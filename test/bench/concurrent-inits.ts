import type { BenchEnvironment } from './bench-environment.ts'
import { type BenchMirror, waitForH1Hash } from './bench-mirror.ts'
import { getOriginArchivePath } from './cached-archives.ts'
import { runBenchTool } from './load.ts'
import { SERVER_CPU } from './monitored-process.ts'
import {
  listInitRequestsToMirror,
  listInitRequestsToOrigin,
  replayInitRequests,
  type TerraformInitRequest,
} from './recorded-init.ts'
import { BenchmarkRounds } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, formatRatio, rowWithoutTarget, rowWithUpperLimit } from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const INITS = 200
const ROUNDS = 3
const ARCHIVES_MB = [30, 15, 5, 5, 5]
const INIT_MB = ARCHIVES_MB.reduce((sum, each) => sum + each)
const PROVIDERS = ARCHIVES_MB.map((_, index) => `bench/morning${index}`)
/** Clients give up on a metadata request after this time. */
const METADATA_TIMEOUT_SECONDS = 10

const METHOD = `${INITS} \`init\`s start at once, over TLS. Each is a \`curl\` process that replays Terraform's requests for five providers of
${ARCHIVES_MB.join(', ')} MB, with a new connection for each archive. Nothing is unpacked. The clients share one core, which can limit
the rate, and the server has the other core. "Cold" is a new mirror with an empty cache. The origin is nginx on the same machine, without
the latency and rate limits of a real registry.`

type Candidate = 'cached' | 'nginx' | 'cold' | 'origin'

/** What happens when all pipelines of a company start together. */
export async function measureConcurrentInits(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const toOrigin = await publish(testbed)
  await using peer = await testbed.startPeer(SERVER_CPU)
  await using cached = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  await fill(testbed, cached)
  const bursts = new InitBurstRunner(testbed)
  const rate = await BenchmarkRounds.run<Candidate>(Math.min(testbed.rounds, ROUNDS), {
    cached: () => bursts.runAtMirror('cached', cached),
    nginx: () => bursts.run('nginx', listInitRequestsToMirror(peer.ports.filesTls, PROVIDERS)),
    cold: () => bursts.runCold(),
    origin: () => bursts.run('origin', toOrigin),
  })
  const rowsOf = (name: Candidate, other: Candidate, otherName: string) => [
    rowWithoutTarget(`${name}, \`init\`s`, formatMeasurement(rate.spread(name), 'per minute')),
    rowWithoutTarget(`${name}, rate compared with ${otherName}`, formatRatio(rate.ratio(name, other))),
    rowWithoutTarget(`${name}, the slowest \`init\``, formatMeasurement(bursts.slowest.spread(name), 's')),
    rowWithoutTarget(`${otherName}, the slowest \`init\``, formatMeasurement(bursts.slowest.spread(other), 's')),
    rowWithUpperLimit(
      `${name}, the slowest metadata request`,
      METADATA_TIMEOUT_SECONDS,
      's',
      bursts.slowestDocument.spread(name),
    ),
    rowWithoutTarget(`${name}, CPU time per \`init\``, formatMeasurement(bursts.cpuMs.spread(name), 'ms')),
    rowWithoutTarget(`${name}, peak memory`, formatMeasurement(bursts.memory.spread(name), 'MB')),
  ]
  const rows = [
    ...rowsOf('cached', 'nginx', 'nginx static'),
    ...rowsOf('cold', 'origin', 'the origin without a mirror'),
  ]
  return {
    title: 'A morning of CI',
    method: METHOD,
    rows: [rowWithoutTarget('archives of one `init`', `${INIT_MB} MB`), ...rows],
  }
}

/** Each run returns its rate in `init`s per minute, and records the other figures. */
class InitBurstRunner {
  readonly slowest = new BenchmarkRounds<Candidate>()
  readonly slowestDocument = new BenchmarkRounds<Candidate>()
  readonly cpuMs = new BenchmarkRounds<Candidate>()
  readonly memory = new BenchmarkRounds<Candidate>()
  readonly #testbed: BenchEnvironment

  constructor(testbed: BenchEnvironment) {
    this.#testbed = testbed
  }

  async run(name: Candidate, requests: readonly TerraformInitRequest[]): Promise<number> {
    const startedAt = performance.now()
    const inits = await Promise.all(
      Array.from({ length: INITS }, () => replayInitRequests(requests, this.#testbed.caFile)),
    )
    if (inits.some(({ bytes }) => bytes < INIT_MB * 1e6)) throw new Error(`${name}: an init got too few bytes`)
    this.slowest.add(name, Math.max(...inits.map(({ seconds }) => seconds)))
    this.slowestDocument.add(name, Math.max(...inits.map(({ documentSeconds }) => documentSeconds)))
    return (INITS * 60_000) / (performance.now() - startedAt)
  }

  async runAtMirror(name: Candidate, { port, service }: BenchMirror): Promise<number> {
    service.resetPeak()
    const before = service.cpuSeconds()
    const rate = await this.run(name, listInitRequestsToMirror(port, PROVIDERS))
    this.cpuMs.add(name, (1_000 * (service.cpuSeconds() - before)) / INITS)
    this.memory.add(name, service.peakMB())
    return rate
  }

  async runCold(): Promise<number> {
    await using mirror = await this.#testbed.startMirror({ tls: true, cpu: SERVER_CPU })
    await this.#testbed.archiveFetches()
    const rate = await this.runAtMirror('cold', mirror)
    const fetches = await this.#testbed.archiveFetches()
    if (fetches !== PROVIDERS.length) throw new Error(`the origin was asked for ${fetches} archives`)
    return rate
  }
}

/** Returns the requests that install the providers straight from the origin. */
async function publish({ files, origin }: BenchEnvironment): Promise<TerraformInitRequest[]> {
  const documents = new Map<string, Record<string, unknown>>()
  for (const [index, provider] of PROVIDERS.entries()) {
    const archiveBytes = 1e6 * (ARCHIVES_MB[index] ?? 0)
    const release = await files.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes })
    documents.set(provider, release.document('linux_amd64') ?? {})
  }
  return listInitRequestsToOrigin(origin.fast, documents)
}

/** Caches everything, and gives the peer the same files. */
async function fill(testbed: BenchEnvironment, mirror: BenchMirror): Promise<void> {
  await replayInitRequests(listInitRequestsToMirror(mirror.port, PROVIDERS), testbed.caFile)
  for (const provider of PROVIDERS) {
    await waitForH1Hash(mirror.at(`${provider}/1.0.0.json`), testbed.caFile)
    const directory = `/providers/${BENCH_REGISTRY_HOST}/${provider}`
    await testbed.copyToPeer(`${directory}/1.0.0/linux_amd64/archive.zip`, getOriginArchivePath(testbed, provider))
    for (const name of ['index.json', '1.0.0.json']) {
      const document = await runBenchTool('curl', [
        '-fsS',
        '--cacert',
        testbed.caFile,
        mirror.at(`${provider}/${name}`),
      ])
      await testbed.copyToPeer(`${directory}/${name}`, Buffer.from(document))
    }
  }
}
