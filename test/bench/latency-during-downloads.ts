import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { BenchEnvironment } from './bench-environment.ts'
import { BENCH_ARCHIVE_PATH, publishBenchArchive } from './cached-archives.ts'
import { curlArguments, downloadWithCurl, runWrkLoadTest } from './load.ts'
import { CLIENT_CPU, SERVER_CPU } from './monitored-process.ts'
import { computeMedianAndRange } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, rowWithoutTarget, rowWithUpperLimit } from './row.ts'
import { resolveToolPath } from './tools.ts'

const CONNECTIONS = 8
const DOWNLOADS = 8

const METHOD = `\`wrk -t1 -c8\` requests \`VERSION.json\` while 8 clients download archives without a pause. Everything uses TLS, and the server has one core. The
downloading clients run with \`nice\`, so that the latency is the server's.`

/** Metadata latency while archives are being downloaded. */
export async function measureLatencyDuringDownloads(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBenchArchive(testbed)
  await using mirror = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  const metadataUrl = mirror.at('bench/archive/1.0.0.json')
  await downloadWithCurl(metadataUrl, testbed)
  await downloadWithCurl(mirror.at(BENCH_ARCHIVE_PATH), testbed)
  await runWrkLoadTest(metadataUrl, { seconds: 1, connections: CONNECTIONS })
  const alone: number[] = []
  const duringDownloads: number[] = []
  for (let round = 0; round < testbed.rounds; round++) {
    alone.push((await runWrkLoadTest(metadataUrl, { seconds: 1, connections: CONNECTIONS })).p99Ms)
    const options = { ...testbed, clients: DOWNLOADS, repetitions: 100 }
    const command = ['-n', '19', resolveToolPath('taskset'), '-c', CLIENT_CPU, resolveToolPath('curl')]
    const downloads = spawn('nice', [...command, ...curlArguments(mirror.at(BENCH_ARCHIVE_PATH), options)], {
      stdio: 'ignore',
    })
    const ended = once(downloads, 'exit')
    duringDownloads.push((await runWrkLoadTest(metadataUrl, { seconds: 2, connections: CONNECTIONS })).p99Ms)
    downloads.kill('SIGKILL')
    await ended
  }
  return {
    title: 'Metadata during downloads',
    method: METHOD,
    rows: [
      rowWithUpperLimit(
        `\`VERSION.json\`, p99, during ${DOWNLOADS} downloads`,
        10,
        'ms',
        computeMedianAndRange(duringDownloads),
      ),
      rowWithoutTarget('`VERSION.json`, p99, without downloads', formatMeasurement(computeMedianAndRange(alone), 'ms')),
    ],
  }
}
