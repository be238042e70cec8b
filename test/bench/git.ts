import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { downloadWithCurl, runWrkLoadTest } from './load.ts'
import { measureP99LatencyDuring, PROBE_REQUESTS_PER_SECOND } from './metadata-latency.ts'
import { computeMedianAndRange } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, rowWithoutTarget, rowWithUpperLimit } from './row.ts'

const GIT_HOST = 'git.example.test'
const CLIENTS = 50
/** Too large for the mirror to share between identical requests, so each client gets its own git process. */
const LARGE_MB = 15
const IDLE = ['chrt', '--idle', '0']
const NICE = ['nice', '-n', '19']
const LOAD = { seconds: 3, connections: 8 }

const METHOD = `${CLIENTS} clients clone an uncached repository of 1 MB at the same time, over TLS. Until the last clone ends, a probe requests
\`VERSION.json\` ${PROBE_REQUESTS_PER_SECOND} times per second, without waiting for responses. The origin shares the cores, at normal priority.

- The git clients run with \`chrt --idle\`, so that the latency is the server's. With only \`nice\`, they take CPU time from the mirror and the
  probe, even when they clone from the origin.
- In the "saturated" rows, \`wrk -t1 -c8\` sends requests as fast as it can, which keeps both cores busy. The worst three seconds are shown.`

/** How a round of clones differs from the one that has a target. */
interface Clones {
  readonly priority?: readonly string[]
  readonly of?: TestGitRepository
  /** From the origin instead of the mirror. */
  readonly isDirect?: boolean
  /** Each client requests a repository with a different name. */
  readonly isDistinct?: boolean
}

type Round = Record<'idle' | 'fetches' | 'nice' | 'elsewhere' | 'large' | 'distinct' | 'saturated' | 'alone', number>

/** Metadata latency while a git repository is fetched and cloned. */
export async function measureLatencyDuringGitClones(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await using origin = await startOrigin({ hosts: [GIT_HOST] })
  await using repository = await TestGitRepository.create()
  await repository.commit({ 'main.tf': randomBytes(1_000_000).toString('base64') }, { tag: 'v1.0.0' })
  await using large = await TestGitRepository.create()
  await large.commit({ 'main.tf': randomBytes(LARGE_MB * 1_000_000).toString('base64') }, { tag: 'v1.0.0' })
  const caFile = join(testbed.directory, 'git-ca.pem')
  await writeFile(caFile, origin.caPem)
  await testbed.publishOnce({ provider: 'bench/git', version: '1.0.0' })
  const config = {
    git: { [GIT_HOST]: { include: ['**'], address: origin.address } },
    hosts: { [GIT_HOST]: { caFile } },
  }
  await using mirror = await testbed.startMirror({ tls: true, config })
  const metadataUrl = mirror.at('bench/git/1.0.0.json')
  await downloadWithCurl(metadataUrl, testbed)
  const clones = join(testbed.directory, 'clones')
  let count = 0
  const clone = ({ priority = IDLE, of = repository, isDirect = false, isDistinct = false }: Clones): Promise<void> => {
    const name = `bench/${count++}-${isDistinct ? '{}' : 'all'}`
    for (let client = 1; client <= CLIENTS; client++)
      origin.serveGit(name.replace('{}', `${client}`), { path: of.path })
    const [base, trusted] = isDirect ? [origin.url(), caFile] : [`${mirror.url}git/${GIT_HOST}/`, testbed.caFile]
    return cloneConcurrently(`${base}git/${name}.git`, { into: join(clones, `${count}`), trusted, priority })
  }
  const latencyWhileCloning = (kind: Clones): Promise<number> =>
    measureP99LatencyDuring(testbed, metadataUrl, () => clone(kind))
  const rounds: Round[] = []
  for (let round = 0; round < testbed.rounds; round++) {
    origin.reset()
    rounds.push({
      idle: await latencyWhileCloning({}),
      fetches: origin.gitFetches,
      nice: await latencyWhileCloning({ priority: NICE }),
      elsewhere: await latencyWhileCloning({ priority: NICE, isDirect: true }),
      large: await latencyWhileCloning({ of: large }),
      distinct: await latencyWhileCloning({ isDistinct: true }),
      saturated: await saturatedLatency(metadataUrl, () => clone({})),
      alone: (await runWrkLoadTest(metadataUrl, LOAD)).p99Ms,
    })
    await rm(clones, { recursive: true })
  }
  const spread = (key: keyof Round) => computeMedianAndRange(rounds.map((round) => round[key]))
  return {
    title: 'Metadata during git clones',
    method: METHOD,
    rows: [
      rowWithUpperLimit(`\`VERSION.json\`, p99, during ${CLIENTS} clones`, 10, 'ms', spread('idle')),
      rowWithoutTarget('the same, if the cloning clients run at low priority', formatMeasurement(spread('nice'), 'ms')),
      rowWithoutTarget(
        'the same, if low-priority clients clone from the origin instead',
        formatMeasurement(spread('elsewhere'), 'ms'),
      ),
      rowWithoutTarget(`during ${CLIENTS} clones of ${LARGE_MB} MB`, formatMeasurement(spread('large'), 'ms')),
      rowWithoutTarget(
        `during clones of ${CLIENTS} different repositories`,
        formatMeasurement(spread('distinct'), 'ms'),
      ),
      rowWithoutTarget(`saturated, during ${CLIENTS} clones`, formatMeasurement(spread('saturated'), 'ms')),
      rowWithoutTarget('saturated, without clones', formatMeasurement(spread('alone'), 'ms')),
      rowWithoutTarget('fetches from the origin per repository', String(spread('fetches').max)),
    ],
  }
}

async function saturatedLatency(metadataUrl: string, work: () => Promise<void>): Promise<number> {
  let isWorking = true
  let worstMs = 0
  const measure = async (): Promise<void> => {
    while (isWorking) worstMs = Math.max(worstMs, (await runWrkLoadTest(metadataUrl, LOAD)).p99Ms)
  }
  const working = work().finally(() => {
    isWorking = false
  })
  await Promise.all([measure(), working])
  return worstMs
}

/** `{}` in the URL stands for the number of a client. */
async function cloneConcurrently(
  url: string,
  { into, trusted, priority }: { into: string; trusted: string; priority: readonly string[] },
): Promise<void> {
  const script = `seq ${CLIENTS} | xargs -P ${CLIENTS} -I{} git clone --quiet --bare "$0" "$1"/{}`
  const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1', GIT_SSL_CAINFO: trusted }
  await promisify(execFile)('env', [...priority, 'sh', '-c', script, url, into], { env })
}
