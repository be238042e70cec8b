import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { startOrigin } from '../origin/origin.ts'
import { GitRepository } from '../upstream/module-source/git-source-fixture.ts'
import { latencyDuring, PACE } from './document-latency.ts'
import { download, loadDocument } from './load.ts'
import { spreadOf } from './rounds.ts'
import { below, quantity, type Section, told } from './row.ts'
import type { Stage } from './stage.ts'

const GIT_HOST = 'git.example.test'
const CLIENTS = 50
const IDLE = ['chrt', '--idle', '0']
const NICE = ['nice', '-n', '19']
const LOAD = { seconds: 3, connections: 8 }

const METHOD = `${CLIENTS} clients clone an uncached repository of 1 MB at the same time, all over TLS. Until the last clone has ended, a probe asks
for \`VERSION.json\` ${PACE} times a second, without waiting for answers. The git clients run only on idle cores (\`chrt --idle\`), so that the
wait for the server is measured. With \`nice\` they still take the cores from the mirror and the probe, even if they clone from the origin
instead. "Saturated": \`wrk -t1 -c8\` asks as fast as it can, which keeps both cores busy by itself; the worst three seconds count.`

/** How long documents wait while a git repository is fetched and cloned. */
export async function measureGit(stage: Stage): Promise<Section> {
  await using origin = await startOrigin({ hosts: [GIT_HOST] })
  await using repository = await GitRepository.make()
  await repository.commit({ 'main.tf': randomBytes(1_000_000).toString('base64') }, { tag: 'v1.0.0' })
  const caFile = join(stage.folder, 'git-ca.pem')
  await writeFile(caFile, origin.caPem)
  await stage.publishOnce({ provider: 'bench/git', version: '1.0.0' })
  const config = {
    git: { [GIT_HOST]: { include: ['**'], address: origin.address } },
    hosts: { [GIT_HOST]: { caFile } },
  }
  await using mirror = await stage.startMirror({ tls: true, config })
  const document = mirror.at('bench/git/1.0.0.json')
  await download(document, stage)
  let count = 0
  const clone = (base: string, priority: readonly string[]) => (): Promise<void> => {
    const name = `bench/${count++}`
    origin.serveGit(name, { path: repository.path })
    const trusted = base === origin.url() ? caFile : stage.caFile
    return cloneAtOnce(`${base}git/${name}.git`, { cwd: stage.folder, into: `clones-${count}`, trusted, priority })
  }
  const mirrored = `${mirror.url}git/${GIT_HOST}/`
  const rounds: Record<'idle' | 'fetches' | 'nice' | 'elsewhere' | 'saturated' | 'alone', number>[] = []
  for (let round = 0; round < stage.rounds; round++) {
    origin.reset()
    rounds.push({
      idle: await latencyDuring(stage, document, clone(mirrored, IDLE)),
      fetches: origin.gitFetches,
      nice: await latencyDuring(stage, document, clone(mirrored, NICE)),
      elsewhere: await latencyDuring(stage, document, clone(origin.url(), NICE)),
      saturated: await saturatedLatency(document, clone(mirrored, IDLE)),
      alone: (await loadDocument(document, LOAD)).p99Ms,
    })
  }
  const spread = (key: keyof (typeof rounds)[number]) => spreadOf(rounds.map((round) => round[key]))
  return {
    title: 'Documents beside git clones',
    method: METHOD,
    rows: [
      below(`\`VERSION.json\`, 99 of 100, beside ${CLIENTS} clones`, 10, 'ms', spread('idle')),
      told('the same, clients with `nice`', quantity(spread('nice'), 'ms')),
      told('the same, if they clone from the origin instead', quantity(spread('elsewhere'), 'ms')),
      told(`saturated, beside ${CLIENTS} clones`, quantity(spread('saturated'), 'ms')),
      told('saturated, alone', quantity(spread('alone'), 'ms')),
      told('fetches at the origin for each repository', String(spread('fetches').max)),
    ],
  }
}

async function saturatedLatency(document: string, work: () => Promise<void>): Promise<number> {
  let isWorking = true
  let worstMs = 0
  const measure = async (): Promise<void> => {
    while (isWorking) worstMs = Math.max(worstMs, (await loadDocument(document, LOAD)).p99Ms)
  }
  const working = work().finally(() => {
    isWorking = false
  })
  await Promise.all([measure(), working])
  return worstMs
}

async function cloneAtOnce(
  url: string,
  { cwd, into, trusted, priority }: { cwd: string; into: string; trusted: string; priority: readonly string[] },
): Promise<void> {
  const script = `seq ${CLIENTS} | xargs -P ${CLIENTS} -I{} git clone --quiet --bare "$0" ${into}/{}`
  const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1', GIT_SSL_CAINFO: trusted }
  await promisify(execFile)('env', [...priority, 'sh', '-c', script, url], { cwd, env })
}
