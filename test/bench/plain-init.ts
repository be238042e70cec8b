import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { sha256Hex } from '../../src/server/store/digest.ts'
import { formatRequiredProviders, LOCK_FILE, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { formatHostBlock, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { pollUntil, waitForH1Hash } from './bench-mirror.ts'
import { PROVIDER_BINARY_BLOCK_BYTES, publishBigProvider, SMALL_PROVIDER } from './big-provider.ts'
import { METADATA_BENCH_PLATFORMS } from './metadata-throughput.ts'
import { endedChildrenCpuSeconds } from './monitored-process.ts'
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
import { readToolVersion } from './tools.ts'

const CLIENTS = Object.entries({ Terraform: 'terraform', OpenTofu: 'tofu' } as const)
const TTL_MS = 15_000
const QUIET_MS = 3_000

const METHOD = `Each client runs \`init\` in a new directory, and installs a provider that unpacks to 210 MB. "CPU" is the client's CPU time.

- The origin is limited to 50 MB/s. The lock file is the one that the client writes with the origin.
- nginx is a network mirror of static files. It lists only \`zh:\`, which is the least work for a client.
- The mirror has the provider cached. In every run at the uncompressed URL, the benchmark checks that the mirror sent the uncompressed copy.
- To measure a CPU without SHA extensions, run the benchmark with \`GODEBUG=cpu.sha=off\`.`

const REQUESTS_METHOD = `The requests that reach the origin for one \`init\` of five signed providers with 14 platforms each. A client without a mirror has a \`host\` block, so
service discovery is not counted in any row. The mirror's background work is counted until the origin has been idle for ${QUIET_MS / 1_000} s.`

/** How long both clients take with nothing but a URL. */
export async function measurePlainInit(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await using mirror = await testbed.startMirror({ tls: true, config: { archives: { uncompressed: true } } })
  await using peer = await testbed.startPeer()
  await fillPeer(testbed, await publishBigProvider(testbed, SMALL_PROVIDER))
  const configs = {
    origin: originConfig(testbed),
    nginx: networkMirrorConfig(`https://localhost:${peer.ports.filesTls}/`),
    mirror: networkMirrorConfig(`${mirror.url}providers/`),
    'uncompressed URL': networkMirrorConfig(`${mirror.url}providers-uncompressed/`),
  }
  const main = { 'main.tf': formatRequiredProviders({ big: SMALL_PROVIDER.version }) }
  await init(testbed, 'terraform', configs['uncompressed URL'], main)
  const document = `${mirror.url}providers-uncompressed/${BENCH_REGISTRY_HOST}/${SMALL_PROVIDER.provider}/${SMALL_PROVIDER.version}.json`
  await pollUntil(async () => !(await waitForH1Hash(document, testbed.caFile)).includes('"zh:'), 200)
  const rows: BenchReportRow[] = []
  for (const [client, tool] of CLIENTS) {
    const locked = { ...main, [LOCK_FILE]: (await init(testbed, tool, configs.origin, main)).lockFile }
    for (const files of testbed.isForPage ? [locked] : [locked, main]) {
      const cpu = new BenchmarkRounds<string>()
      const candidate = (source: string, config: string) => async () => {
        const before = mirror.service.writtenBytes()
        const { seconds, cpuSeconds } = await init(testbed, tool, config, files)
        const isCopy = mirror.service.writtenBytes() - before >= SMALL_PROVIDER.blocks * PROVIDER_BINARY_BLOCK_BYTES
        if (isCopy !== (source === 'uncompressed URL')) throw new Error(`${source}: ${client} got the wrong archive`)
        cpu.add(source, cpuSeconds)
        return seconds
      }
      const candidates = Object.entries(configs).map(([source, config]) => [source, candidate(source, config)])
      const clock = await BenchmarkRounds.run<string>(testbed.rounds, Object.fromEntries(candidates))
      const what = `${client}, ${files === locked ? 'lock file' : 'no lock file'}`
      for (const source of Object.keys(configs))
        rows.push(
          rowWithoutTarget(
            `${what}, ${source}`,
            [clock, cpu].map((each) => formatMeasurement(each.spread(source), 's')).join(', CPU '),
          ),
        )
      const speedup = (source: string, other: string): BenchReportRow =>
        rowWithoutTarget(
          `${what}, speedup of ${source} over ${other}`,
          [clock, cpu].map((each) => formatRatio(each.ratio(other, source))).join(', CPU '),
        )
      const target = files === locked && rowWithMinRatio(what, 1.8, clock.ratio('mirror', 'uncompressed URL'))
      rows.push(speedup('mirror', 'origin'), speedup('mirror', 'nginx'), speedup('uncompressed URL', 'origin'))
      rows.push({ ...target, ...speedup('uncompressed URL', 'mirror') })
    }
  }
  return {
    title: 'Plain init',
    method: `${METHOD}\n- The second client is ${readToolVersion('tofu', ['version'])}.`,
    rows,
  }
}

/** What an `init` costs the origin. */
export async function measureOriginRequests(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const versions = Object.fromEntries([...'abcde'].map((name) => [name, '1.0.0']))
  for (const [name, version] of Object.entries(versions))
    await testbed.publishOnce({
      provider: `acme/${name}`,
      version,
      platforms: [...METADATA_BENCH_PLATFORMS, 'windows_arm64'],
    })
  const total = async () => (await testbed.originRequests()).filter((line) => !line.includes('/.well-known/')).length
  const rows: BenchReportRow[] = []
  for (const [client, tool] of CLIENTS) {
    await using mirror = await testbed.startMirror({
      tls: true,
      config: { freshness: { versions: `${TTL_MS / 1_000}s` } },
    })
    let seen = await total()
    const count = async (what: string, most?: number, config = networkMirrorConfig(`${mirror.url}providers/`)) => {
      const before = seen
      await init(testbed, tool, config, { 'main.tf': formatRequiredProviders(versions) })
      do {
        seen = await total()
        await sleep(QUIET_MS)
      } while ((await total()) > seen)
      const target = most !== undefined && { target: `≤ ${most}`, met: seen - before <= most }
      rows.push({ ...rowWithoutTarget(`${client}, ${what}`, `${seen - before}`), ...target })
      return seen - before
    }
    await count('empty cache', await count('without a mirror', undefined, originConfig(testbed)))
    await count('cached', 0)
    await sleep(TTL_MS - QUIET_MS)
    await count('cached, after `freshness.versions`', Object.keys(versions).length)
  }
  return { title: 'Origin requests', method: REQUESTS_METHOD, rows }
}

/**
 * Runs on a new machine, with `config` as the CLI configuration.
 * @throws Error with the output if it fails
 */
async function init({ caFile }: BenchEnvironment, tool: string, config: string, files: Record<string, string>) {
  await using laptop = await TestLaptop.create()
  const cwd = await laptop.project({ ...files, 'cli.tfrc': config })
  const env = { TF_CLI_CONFIG_FILE: join(cwd, 'cli.tfrc'), SSL_CERT_FILE: caFile, GODEBUG: process.env.GODEBUG }
  const [startedAt, cpuBefore] = [performance.now(), endedChildrenCpuSeconds()]
  const { code, stdout, stderr } = await waitForProcessResult(laptop.start([tool, 'init'], { cwd, env }))
  const took = { seconds: (performance.now() - startedAt) / 1_000, cpuSeconds: endedChildrenCpuSeconds() - cpuBefore }
  if (code !== 0) throw new Error(stdout + stderr)
  return { ...took, lockFile: await readFile(join(cwd, LOCK_FILE), 'utf8') }
}

function originConfig({ origin }: BenchEnvironment): string {
  return formatHostBlock(BENCH_REGISTRY_HOST, { 'providers.v1': `https://localhost:${origin.slow}/v1/providers/` })
}

async function fillPeer({ copyToPeer }: BenchEnvironment, archive: string): Promise<void> {
  const directory = `${BENCH_REGISTRY_HOST}/${SMALL_PROVIDER.provider}`
  const archives = { linux_amd64: { url: 'archive.zip', hashes: [`zh:${sha256Hex(await readFile(archive))}`] } }
  await copyToPeer(`${directory}/archive.zip`, archive)
  await copyToPeer(
    `${directory}/index.json`,
    Buffer.from(JSON.stringify({ versions: { [SMALL_PROVIDER.version]: {} } })),
  )
  await copyToPeer(`${directory}/${SMALL_PROVIDER.version}.json`, Buffer.from(JSON.stringify({ archives })))
}
