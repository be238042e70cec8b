import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import type { BenchEnvironment } from './bench-environment.ts'
import { type BenchMirror, waitForH1Hash } from './bench-mirror.ts'
import { startBareServer } from './floors.ts'
import { startNginxGitHost } from './git-http-host.ts'
import { createGitModule, GIT_MODULE_KB, listGitModulePaths } from './git-module.ts'
import { runBenchTool } from './load.ts'
import { BenchmarkRounds } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, formatRatio, rowWithMaxRatio, rowWithoutTarget } from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const PROVIDERS = [170, 15, 5, 5].map((mb, index) => ({ provider: `bench/sidecar${index}`, mb }))
const PROVIDERS_MB = PROVIDERS.reduce((sum, { mb }) => sum + mb, 0)
const MODULES = Array.from({ length: 10 }, (_, index) => `bench/sidecar${index}/aws`)
const MODULE_FILES = 50
const SMALL_MODULE_KB = 200
const LARGE_MODULE_MB = 20
const GIT_MODULES = 2

const METHOD = `A sidecar starts with an empty cache, serves the downloads of one \`init\` over HTTP, and stops. It reaches its parent over TLS, and the parent has
everything cached. The client requests one item after another, and unpacks no archive. CPU time is the sidecar's, and includes git's processes.

- The providers have ${PROVIDERS.map(({ mb }) => mb).join(', ')} MB, and use the registry protocol.
- Each registry module has ${MODULE_FILES} files. One unpacks to ${LARGE_MODULE_MB} MB, and the others to ${SMALL_MODULE_KB} kB. A git module has ${GIT_MODULE_KB} kB.
- The peer is a new nginx with an empty \`proxy_cache\`. It fetches the same providers from the origin over TLS, and verifies nothing.
- The floor is a new process of bare Node.js, as for [uncached archives](#uncached-archives). It handles only the providers' archives.`

const STEPS = {
  'git modules': cloneGitModules,
  'registry modules': downloadModules,
  providers: ({ url }: BenchMirror) => downloadProviders(`${url}v1/providers/${BENCH_REGISTRY_HOST}/`),
}

/** What a job costs if its pod has a sidecar with an `emptyDir`. */
export async function measureNewSidecar(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const { caFile } = testbed
  await publish(testbed)
  await using repository = await createGitModule()
  await using gitHost = await startNginxGitHost(testbed, join(repository.path, '.git'))
  await using parent = await testbed.startMirror({
    tls: true,
    config: {
      git: { [BENCH_REGISTRY_HOST]: { include: ['**'], address: `127.0.0.1:${gitHost.port}` } },
      hosts: { [BENCH_REGISTRY_HOST]: { caFile } },
    },
  })
  // Fills the parent's cache.
  await runJob(testbed, parent, new BenchmarkRounds())
  for (const { provider } of PROVIDERS) await waitForH1Hash(parent.at(`${provider}/1.0.0.json`), caFile)

  const figures = new BenchmarkRounds<string>()
  for (let round = 0; round < testbed.rounds; round++) {
    await runJob(testbed, parent, figures)
    figures.add('nginx', await measureNginxCpuSeconds(testbed))
    figures.add('floor', await measureFloorCpuSeconds(testbed))
  }
  const job = `${PROVIDERS_MB} MB of providers, ${MODULES.length} registry modules and ${GIT_MODULES} git modules`
  const rows = [
    rowWithoutTarget('downloads of one job', job),
    ...['whole job', 'start', ...Object.keys(STEPS)].map((name) =>
      rowWithoutTarget(`${name}, CPU time`, formatMeasurement(figures.spread(name), 's')),
    ),
    rowWithMaxRatio('providers, CPU time compared with nginx', 4, figures.ratio('providers', 'nginx')),
    rowWithoutTarget('providers, CPU time compared with the floor', formatRatio(figures.ratio('providers', 'floor'))),
    rowWithoutTarget('the floor, CPU time compared with nginx', formatRatio(figures.ratio('floor', 'nginx'))),
    rowWithoutTarget('peak memory', formatMeasurement(figures.spread('memory'), 'MB')),
  ]
  return { title: 'A new sidecar', method: METHOD, rows }
}

async function publish({ files }: BenchEnvironment): Promise<void> {
  for (const { provider, mb } of PROVIDERS)
    await files.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: mb * 1e6 })
  for (const [index, module] of MODULES.entries()) {
    const bytes = index === 0 ? LARGE_MODULE_MB * 1e6 : SMALL_MODULE_KB * 1e3
    const createText = () => Buffer.from(`# ${randomBytes(bytes / MODULE_FILES / 2).toString('hex')}`)
    const entries = Array.from({ length: MODULE_FILES }, (_, file) => [`${file}.tf`, createText()])
    await files.publishModule(module, zipSync(Object.fromEntries(entries), { level: 0 }))
  }
}

async function runJob(testbed: BenchEnvironment, parent: BenchMirror, figures: BenchmarkRounds<string>): Promise<void> {
  const directory = await mkdtemp(join(testbed.directory, 'job-'))
  await using _directory = { [Symbol.asyncDispose]: () => rm(directory, { recursive: true }) }
  const config = {
    parent: { url: parent.url, caFile: testbed.caFile },
    origins: { [BENCH_REGISTRY_HOST]: {} },
    git: { [BENCH_REGISTRY_HOST]: { include: ['**'] } },
  }
  await using sidecar = await testbed.startMirror({ tls: false, dataDir: join(directory, 'data'), config })
  const { service } = sidecar
  figures.add('start', service.cpuSeconds())
  for (const [name, run] of Object.entries(STEPS)) {
    const before = service.cpuSeconds()
    await run(sidecar, directory)
    figures.add(name, service.cpuSeconds() - before)
  }
  figures.add('whole job', service.cpuSeconds())
  figures.add('memory', service.peakMB())
}

async function measureNginxCpuSeconds(testbed: BenchEnvironment): Promise<number> {
  await using peer = await testbed.startPeer()
  const before = peer.service.cpuSeconds()
  await downloadProviders(`http://127.0.0.1:${peer.ports.cachedOriginPlain}/v1/providers/`)
  return peer.service.cpuSeconds() - before
}

async function measureFloorCpuSeconds(testbed: BenchEnvironment): Promise<number> {
  await using bare = await startBareServer(testbed, { tls: false })
  const before = bare.service.cpuSeconds()
  for (const { provider } of PROVIDERS) await download(bare.archiveUrl(provider))
  return bare.service.cpuSeconds() - before
}

async function cloneGitModules({ url }: BenchMirror, directory: string): Promise<void> {
  for (const path of listGitModulePaths(GIT_MODULES))
    await runBenchTool('git', ['-C', directory, 'clone', '--quiet', new URL(path, url).href])
}

async function downloadModules({ url }: BenchMirror): Promise<void> {
  for (const module of MODULES) {
    const base = `${url}v1/modules/${BENCH_REGISTRY_HOST}/${module}/`
    await download('versions', base)
    const response = await request('1.0.0/download', base)
    await download(String(response.headers.get('x-terraform-get')), response.url)
  }
}

async function downloadProviders(base: string): Promise<void> {
  for (const { provider } of PROVIDERS) {
    await download(`${provider}/versions`, base)
    const response = await request(`${provider}/1.0.0/download/linux/amd64`, base)
    const links = (await response.json()) as Record<string, unknown>
    for (const name of ['shasums_url', 'shasums_signature_url', 'download_url'])
      await download(String(links[name]), response.url)
  }
}

async function download(link: string, base?: string): Promise<void> {
  await (await request(link, base)).body?.pipeTo(new WritableStream())
}

/** @throws Error unless it succeeds */
async function request(link: string, base?: string): Promise<Response> {
  const response = await fetch(new URL(link, base), { signal: AbortSignal.timeout(120_000) })
  if (!response.ok) throw new Error(`${response.url} returned ${response.status}: ${await response.text()}`)
  return response
}
