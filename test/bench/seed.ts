import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { freePort } from '../fixtures/free-port.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { publishBigProvider } from './big-provider.ts'
import { downloadWithCurl, runBenchTool } from './load.ts'
import { BenchmarkRounds } from './rounds.ts'
import {
  type BenchReportSection,
  formatMeasurement,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'

const SEED_BYTES = 1e9

const METHOD = `Time from process start until a mirror with an empty data directory has imported its \`seed\` and serves. The seed is one uncompressed export of
signed providers, each of the size of hashicorp/aws. The peer runs \`cp\`, \`sync\` and \`openssl sha256\` on the same file, which is in the page cache.`

/** How long a sidecar takes to import its seed. */
export async function measureSeedImport(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const seed = await createSeed(testbed)
  const target = join(testbed.directory, 'seeded')
  const start = async () => {
    await using mirror = await testbed.startMirror({ tls: true, dataDir: target, config: { seed } })
    return { seconds: mirror.readyMs / 1_000, cpu: mirror.service.cpuSeconds(), peak: mirror.service.peakMB() }
  }
  const figures = new BenchmarkRounds<'cpu' | 'peak' | 'restart'>()
  const times = await BenchmarkRounds.run(testbed.rounds, {
    async mirror() {
      const { seconds, cpu, peak } = await start()
      figures.add('cpu', cpu)
      figures.add('peak', peak)
      figures.add('restart', (await start()).seconds)
      await rm(target, { recursive: true })
      return seconds
    },
    async copy() {
      const startedAt = performance.now()
      await runBenchTool('cp', ['--reflink=never', seed, target])
      await runBenchTool('sync', [target])
      await runBenchTool('openssl', ['sha256', target])
      const seconds = (performance.now() - startedAt) / 1_000
      await rm(target)
      return seconds
    },
  })
  const size = `${((await stat(seed)).size / 1e9).toFixed(1)} GB`
  const rows = [
    rowWithMaxRatio(
      `ready with a seed of ${size}, compared with copying and hashing`,
      2,
      times.ratio('mirror', 'copy'),
    ),
    rowWithoutTarget('time until ready', formatMeasurement(times.spread('mirror'), 's')),
    rowWithoutTarget('copying and hashing', formatMeasurement(times.spread('copy'), 's')),
    rowWithoutTarget('CPU time until ready', formatMeasurement(figures.spread('cpu'), 's')),
    rowWithUpperLimit('peak memory', 256, 'MiB', figures.spread('peak')),
    rowWithoutTarget('restart with the same seed', formatMeasurement(figures.spread('restart'), 's')),
  ]
  return { title: 'Seeding', method: METHOD, rows }
}

async function createSeed(testbed: BenchEnvironment): Promise<string> {
  const zip = await readFile(await publishBigProvider(testbed))
  const admin = { listen: { port: await freePort() }, token: 'the-admin-token-of-the-benchmark-mirror' }
  await using online = await testbed.startMirror({ tls: false, config: { admin } })
  for (let count = 0; count * zip.length < SEED_BYTES; count++) {
    const provider = `seed/big${count}`
    const path = join(testbed.directory, `seed-${count}.zip`)
    // A zip comment of one byte makes each archive a different blob.
    await writeFile(path, [zip.subarray(0, -2), Buffer.from([1, 0, count])])
    await testbed.publishOnce({ provider, version: '1.0.0', platforms: ['linux_amd64'], archive: () => ({ path }) })
    await downloadWithCurl(online.at(`${provider}/1.0.0/linux_amd64/archive.zip`), testbed)
  }
  const seed = join(testbed.directory, 'seed.tar')
  const url = `http://127.0.0.1:${admin.listen.port}/admin/api/v1/export`
  await runBenchTool('curl', ['-fsS', '--oauth2-bearer', admin.token, '-o', seed, url])
  await runBenchTool('sync', ['--file-system', seed])
  return seed
}
