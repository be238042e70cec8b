import { join } from 'node:path'
import type { BenchEnvironment } from './bench-environment.ts'
import { type BenchMirror, type BenchMirrorSettings, waitForH1Hash } from './bench-mirror.ts'
import { getOriginArchivePath } from './cached-archives.ts'
import { CLONE_PAUSE_SECONDS, CLONED_REPOSITORIES, measureCloneCost } from './clone-cost.ts'
import { startNginxGitHost } from './git-http-host.ts'
import {
  assertGitModulesCloned,
  createGitModule,
  GIT_MODULE_KB,
  GIT_MODULE_RELEASES,
  listCloneRequests,
  listGitModulePaths,
} from './git-module.ts'
import { runBenchTool } from './load.ts'
import { SERVER_CPU, serverCoreBusySeconds } from './monitored-process.ts'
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
const GIT_MODULES = 3
const ARCHIVES_MB = [30, 15, 5, 5, 5]
const INIT_MB = ARCHIVES_MB.reduce((sum, each) => sum + each)
const PROVIDERS = ARCHIVES_MB.map((_, index) => `bench/morning${index}`)
/** Clients give up on a metadata request after this time. */
const METADATA_TIMEOUT_SECONDS = 10

const METHOD = `${INITS} \`init\`s start at once, over TLS. Each is a \`curl\` process that replays Terraform's requests for ${GIT_MODULES} git modules, and for five providers of
${ARCHIVES_MB.join(', ')} MB. Each clone and each archive has a new connection. Nothing is unpacked. The clients share one core, which can limit
the rate, and the server has the other core.

- A module's repository has ${GIT_MODULE_RELEASES} releases in ${GIT_MODULE_KB} kB. All \`init\`s clone the same repositories.
- nginx serves the providers from files, and the modules with \`git http-backend\` behind fcgiwrap. It never checks a git host for updates.
- "Cold" is a new mirror with an empty cache. The origin and the git host are nginx on the same machine, without the latency and rate limits of real ones.
- The rows for one clone use ${CLONED_REPOSITORIES} cached repositories, one after another. After a pause of ${CLONE_PAUSE_SECONDS} s, the mirror checks the git host for each of them,
  over HTTPS, and finds nothing new. The cost of a check is the difference between a clone after a pause and a clone without a pause.
- CPU time includes git's processes. For nginx, it is the time that the server's core was busy.`

type Candidate = 'cached' | 'providers' | 'nginx' | 'cold' | 'origin'

/** What happens when all pipelines of a company start together. */
export async function measureConcurrentInits(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const providersFromOrigin = await publish(testbed)
  await using repository = await createGitModule()
  const gitDirectory = join(repository.path, '.git')
  await using gitHost = await startNginxGitHost(testbed, gitDirectory)
  await using gitPeer = await startNginxGitHost(testbed, gitDirectory, { cpu: SERVER_CPU })
  await using peer = await testbed.startPeer(SERVER_CPU)
  const config = {
    git: { [BENCH_REGISTRY_HOST]: { include: ['**'], address: `127.0.0.1:${gitHost.port}` } },
    hosts: { [BENCH_REGISTRY_HOST]: { caFile: testbed.caFile } },
  }
  const settings = { tls: true, cpu: SERVER_CPU, config }
  const modulesFrom = (port: number) => listCloneRequests(repository, port, listGitModulePaths(GIT_MODULES))
  const providersFrom = (port: number) => listInitRequestsToMirror(port, PROVIDERS)
  const initFrom = (port: number) => [...modulesFrom(port), ...providersFrom(port)]

  await using cached = await testbed.startMirror(settings)
  await fill(testbed, cached, initFrom(cached.port))
  const bursts = new InitBurstRunner(testbed)
  const rate = await BenchmarkRounds.run<Candidate>(Math.min(testbed.rounds, ROUNDS), {
    cached: () => bursts.runAtMirror('cached', cached, initFrom(cached.port)),
    providers: () => bursts.runAtMirror('providers', cached, providersFrom(cached.port)),
    nginx: () => bursts.runAtPeer([...modulesFrom(gitPeer.port), ...providersFrom(peer.ports.filesTls)]),
    cold: () => bursts.runCold(settings, initFrom),
    origin: () => bursts.run('origin', [...modulesFrom(gitHost.port), ...providersFromOrigin]),
  })
  const cpuRow = (name: Candidate, what: string) =>
    rowWithoutTarget(`${what}, CPU time per \`init\``, formatMeasurement(bursts.cpuMs.spread(name), 'ms'))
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
    cpuRow(name, name),
    rowWithoutTarget(`${name}, peak memory`, formatMeasurement(bursts.memory.spread(name), 'MB')),
  ]
  const rows = [
    rowWithoutTarget('archives of one `init`', `${INIT_MB} MB`),
    rowWithoutTarget('git modules of one `init`', String(GIT_MODULES)),
    ...rowsOf('cached', 'nginx', 'nginx'),
    cpuRow('providers', 'cached without git modules'),
    cpuRow('nginx', 'nginx'),
    ...rowsOf('cold', 'origin', 'the origin without a mirror'),
    ...(await measureCloneCost(testbed, { repository, mirror: cached, peer: gitPeer })),
  ]
  return { title: 'A morning of CI', method: METHOD, rows }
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
    const clones = requests.filter(({ kind }) => kind === 'pack').length
    for (const init of inits) assertGitModulesCloned(init, clones)
    this.slowest.add(name, Math.max(...inits.map(({ seconds }) => seconds)))
    this.slowestDocument.add(name, Math.max(...inits.map(({ documentSeconds }) => documentSeconds)))
    return (INITS * 60_000) / (performance.now() - startedAt)
  }

  async runAtMirror(
    name: Candidate,
    { service }: BenchMirror,
    requests: readonly TerraformInitRequest[],
  ): Promise<number> {
    service.resetPeak()
    const rate = await this.#runWithCpuTime(name, requests, () => service.cpuSeconds())
    this.memory.add(name, service.peakMB())
    return rate
  }

  runAtPeer(requests: readonly TerraformInitRequest[]): Promise<number> {
    return this.#runWithCpuTime('nginx', requests, serverCoreBusySeconds)
  }

  async runCold(
    settings: BenchMirrorSettings,
    listRequests: (port: number) => TerraformInitRequest[],
  ): Promise<number> {
    await using mirror = await this.#testbed.startMirror(settings)
    await this.#testbed.archiveFetches()
    const rate = await this.runAtMirror('cold', mirror, listRequests(mirror.port))
    const fetches = await this.#testbed.archiveFetches()
    if (fetches !== PROVIDERS.length) throw new Error(`the origin was asked for ${fetches} archives`)
    return rate
  }

  async #runWithCpuTime(
    name: Candidate,
    requests: readonly TerraformInitRequest[],
    readCpuSeconds: () => number,
  ): Promise<number> {
    const before = readCpuSeconds()
    const rate = await this.run(name, requests)
    this.cpuMs.add(name, (1_000 * (readCpuSeconds() - before)) / INITS)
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
async function fill(
  testbed: BenchEnvironment,
  mirror: BenchMirror,
  requests: readonly TerraformInitRequest[],
): Promise<void> {
  await replayInitRequests(requests, testbed.caFile)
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
