import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { zipSync } from 'fflate'
import { generateKey } from 'openpgp'
import { freePort } from '../fixtures/free-port.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { publishBigProvider, SMALL_PROVIDER } from './big-provider.ts'
import { downloadWithCurl, runBenchTool } from './load.ts'
import { BenchmarkRounds } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMaxRatio,
  rowWithMinRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const SMALL_SEED_GB = 0.5
const LARGE_SEED_GB = 5
const MODULE_FILES = 120

const METHOD = `Time from process start until a mirror with an empty data directory has imported its \`seed\` and serves. A seed is one uncompressed export in the page
cache. For each signed provider of 45 MB, it has one module with ${MODULE_FILES} files and 1 MB.
The floor of a signed seed is \`openssl sha512\` of the same file. The signature covers a SHA-512 hash of every byte, which only one core can compute.`

/** How long a sidecar takes to import its seed, with and without `seedInPlace`. */
export async function measureSeedImport(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const { privateKey, publicKey } = await generateKey({ userIDs: { name: 'bench' } })
  const rows: BenchReportRow[] = []
  for (const gigabytes of testbed.isForPage ? [LARGE_SEED_GB] : [SMALL_SEED_GB, LARGE_SEED_GB]) {
    const seed = await createSeed(testbed, gigabytes * 1e9, privateKey)
    for (const row of await measureSeed(testbed, seed, { key: publicKey, isSmall: gigabytes === SMALL_SEED_GB }))
      rows.push({ ...row, what: `${gigabytes} GB, ${row.what}` })
    await rm(seed)
  }
  return { title: 'Seeding', method: METHOD, rows }
}

async function measureSeed(
  testbed: BenchEnvironment,
  seed: string,
  { key, isSmall }: { key: string; isSmall: boolean },
): Promise<BenchReportRow[]> {
  const dataDir = join(testbed.directory, 'seeded')
  type Setup = 'copied' | 'in place' | 'signed'
  const figures = new BenchmarkRounds<`${Setup} ${'ready' | 'peak' | 'written' | 'restart'}`>()
  const measure = (setup: Setup, config: object) => async () => {
    const start = async () => {
      await using mirror = await testbed.startMirror({ tls: true, dataDir, config: { seed, ...config } })
      return { seconds: mirror.readyMs / 1_000, peak: mirror.service.peakMB(), bytes: mirror.service.writtenBytes() }
    }
    const { seconds, peak, bytes } = await start()
    figures.add(`${setup} ready`, seconds)
    figures.add(`${setup} peak`, peak)
    figures.add(`${setup} written`, bytes / 1e6)
    figures.add(`${setup} restart`, (await start()).seconds)
    await rm(dataDir, { recursive: true })
    return seconds
  }
  const times = await BenchmarkRounds.run(testbed.rounds, {
    copied: measure('copied', {}),
    inPlace: measure('in place', { seedInPlace: true }),
    signed: measure('signed', { seedInPlace: true, trustedExportKeys: [key] }),
    async hashing() {
      const startedAt = performance.now()
      await runBenchTool('openssl', ['sha512', seed])
      return (performance.now() - startedAt) / 1_000
    },
  })
  const seconds = (name: Parameters<typeof times.spread>[0]) => formatMeasurement(times.spread(name), 's')
  return [
    // With a small seed, most of the time is the start of the process. Its floor is a restart, which imports nothing.
    isSmall
      ? rowWithMaxRatio(
          'ready in place, compared with a restart',
          2,
          figures.ratio('in place ready', 'in place restart'),
        )
      : rowWithMinRatio('ready in place, times faster than copied', 10, times.ratio('copied', 'inPlace')),
    rowWithoutTarget('copied: time until ready', seconds('copied')),
    rowWithoutTarget('copied: written', formatMeasurement(figures.spread('copied written'), 'MB')),
    rowWithUpperLimit('copied: peak memory', 256, 'MiB', figures.spread('copied peak')),
    rowWithoutTarget('in place: time until ready', seconds('inPlace')),
    rowWithUpperLimit('in place: written', 50, 'MB', figures.spread('in place written')),
    rowWithUpperLimit('in place: peak memory', 256, 'MiB', figures.spread('in place peak')),
    rowWithoutTarget('in place: restart', formatMeasurement(figures.spread('in place restart'), 's')),
    rowWithoutTarget('signed, in place: time until ready', seconds('signed')),
    rowWithoutTarget('signed, in place: compared with the floor', formatRatio(times.ratio('signed', 'hashing'))),
    rowWithUpperLimit('signed, in place: written', 50, 'MB', figures.spread('signed written')),
    rowWithUpperLimit('signed, in place: peak memory', 256, 'MiB', figures.spread('signed peak')),
  ]
}

/** Writes an export and its signature. */
async function createSeed(testbed: BenchEnvironment, bytes: number, privateKey: string): Promise<string> {
  const zip = await readFile(await publishBigProvider(testbed, SMALL_PROVIDER))
  const admin = { listen: { port: await freePort() }, token: 'the-admin-token-of-the-benchmark-mirror' }
  const dataDir = join(testbed.directory, 'exporting')
  const [seed, keyFile] = [join(testbed.directory, 'seed.tar'), join(testbed.directory, 'seed.key')]
  await writeFile(keyFile, privateKey)
  {
    await using online = await testbed.startMirror({ tls: false, dataDir, config: { admin } })
    for (let count = 0; count * zip.length < bytes; count++) {
      const [provider, module] = [`seed/big${count}`, `seed${bytes}/module${count}/aws`]
      // A zip comment of one byte makes each archive a different blob.
      const archive = () => Buffer.concat([zip.subarray(0, -2), Buffer.from([1, 0, count])])
      await testbed.publishOnce({ provider, version: '1.0.0', platforms: ['linux_amd64'], archive })
      await downloadWithCurl(online.at(`${provider}/1.0.0/linux_amd64/archive.zip`), testbed)
      await testbed.files.publishModule(module, createModule())
      await downloadWithCurl(
        `${online.url}v1/modules/${BENCH_REGISTRY_HOST}/${module}/1.0.0/archive/module.tar.gz`,
        testbed,
      )
    }
    const server = ['--server', `http://127.0.0.1:${admin.listen.port}`, '--token', admin.token]
    await promisify(execFile)(process.execPath, [
      'dist/terramirror.js',
      'export',
      seed,
      '--sign-key',
      keyFile,
      ...server,
    ])
  }
  await rm(dataDir, { recursive: true })
  await runBenchTool('sync', ['--file-system', seed])
  return seed
}

/** About the size of terraform-aws-modules/eks, most of which is examples and documentation. */
function createModule(): Uint8Array {
  const variable = (id: string) => `variable "v${id}" {\n  description = "What ${id} is for"\n  type = string\n}\n`
  const text = () => Buffer.from(Array.from({ length: 100 }, () => variable(randomBytes(6).toString('hex'))).join(''))
  const name = (index: number) => (index < 10 ? `variables-${index}.tf` : `docs/${index}.md`)
  return zipSync(Object.fromEntries(Array.from({ length: MODULE_FILES }, (_, index) => [name(index), text()])))
}
