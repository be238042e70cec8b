import { readFileSync } from 'node:fs'
import { mkdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { stringify } from 'yaml'
import { LOCK_FILE, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { formatHostBlock, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { waitForH1Hash } from './bench-mirror.ts'
import { BIG_PROVIDER, publishBigProvider } from './big-provider.ts'
import { timeBareUnpack } from './floors.ts'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMaxRatio,
  rowWithMinRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'
import { resolveToolPath } from './tools.ts'

export const TERRAMIRROR_COMMAND = [
  process.execPath,
  fileURLToPath(new URL('../../dist/terramirror.js', import.meta.url)),
]
const INIT = ['terraform', 'init']
const EXEC = [...TERRAMIRROR_COMMAND, 'exec', '--', ...INIT]

/** The most time for `exec`, as a multiple of each floor. */
const MAX_RATIOS = {
  /** `exec` starts Node.js, and requests the provider's metadata. */
  unpacked: 1.4,
  /** It also runs `terraform version`, and verifies the signature. */
  unpackedUnlocked: 1.75,
  /** It also stores the zip and checks its CRC-32, while the mirror uses the same cores. */
  emptyRunner: 1.8,
  /** It also starts the built-in mirror, which verifies and stores its own copy of the zip. */
  cold: 1.8,
}

/** The floor of `exec -- true`. */
const BARE_EXEC = `const [, url, caFile] = process.argv
require('node:https').get(url, { ca: require('node:fs').readFileSync(caFile), agent: false }, (response) => {
  response.resume()
  require('node:child_process').execFileSync('true')
})`
/** `exec` also loads its code, validates its settings, starts its forwarder and writes the client's configuration. */
const MAX_START_RATIO = 5

const METHOD = `The real \`terraform init\` runs in a new directory, with a complete lock file unless a row says otherwise. The provider has 700 MB in a zip of about 150 MB, like
hashicorp/aws.

- The origin is nginx, limited to 50 MB/s.
- The network mirror has the provider cached, and is reached over loopback. \`exec\` uses the same mirror unless nothing is cached.
- With nothing cached, \`exec\` starts its built-in mirror, which downloads from the origin.
- Terragrunt runs with \`--provider-cache\` and downloads from the origin.
- "Already installed" is a second \`init\` in the same directory. The client only hashes the provider, so no cache can do less. Smaller times in other rows are noise.
  It is the floor if the provider is already unpacked.
- On an empty runner, the floor adds the time that bare Node.js takes to download the zip over TLS, and to unpack, hash and write it as it arrives.
  With nothing cached, that download is limited to 50 MB/s. The client can start hashing only when the whole provider is on disk.`

/** How long `terraform init` takes with each kind of cache. */
export async function measureTerraformInit(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBigProvider(testbed)
  await using mirror = await testbed.startMirror({ tls: true })
  await using laptop = await TestLaptop.create()
  const { home, cache } = laptop
  const { caFile, origin } = testbed
  await laptop.write({
    'origin.tfrc': formatHostBlock(BENCH_REGISTRY_HOST, {
      'providers.v1': `https://localhost:${origin.slow}/v1/providers/`,
    }),
    'mirror.tfrc': networkMirrorConfig(`${mirror.url}providers/`),
    '.config/terramirror/config.yaml': stringify({
      origins: { [BENCH_REGISTRY_HOST]: { address: `127.0.0.1:${origin.slow}`, caFile } },
    }),
  })
  await mkdir(join(home, 'plugins'))
  const using = (name: string) => ({ TF_CLI_CONFIG_FILE: join(home, `${name}.tfrc`), SSL_CERT_FILE: caFile })
  const team = { TERRAMIRROR_URL: mirror.url, TERRAMIRROR_CA_FILE: caFile }
  const files: Record<string, string> = {
    'main.tf': `terraform {\n  required_providers {\n    big = { source = "${BENCH_REGISTRY_HOST}/${BIG_PROVIDER.provider}" }\n  }\n}\n`,
    'terragrunt.hcl': '',
  }
  const peaks: number[] = []

  /** Runs in a new directory, unless one is given. */
  async function time(command: readonly string[], env: Record<string, string>, directory?: string): Promise<number> {
    const cwd = directory ?? (await laptop.project(files))
    const startedAt = performance.now()
    const child = laptop.start(command, { cwd, env })
    let peak = 0
    const sampling = setInterval(() => (peak = Math.max(peak, readPeakMB(child.pid))), 100)
    const { code, stdout, stderr } = await waitForProcessResult(child).finally(() => clearInterval(sampling))
    const seconds = (performance.now() - startedAt) / 1_000
    if (code !== 0 || (command === EXEC && !stderr.includes('1 provider prepared'))) throw new Error(stdout + stderr)
    if (command === EXEC) peaks.push(peak)
    files[LOCK_FILE] ??= await readFile(join(cwd, LOCK_FILE), 'utf8')
    if (directory === undefined) await rm(cwd, { recursive: true })
    return seconds
  }

  /** Runs a candidate with a cache directory that is removed afterward. */
  async function timeCold(directory: string, run: () => Promise<number>): Promise<number> {
    const seconds = await run()
    await laptop.terramirror(['local', 'stop'])
    await rm(directory, { recursive: true })
    return seconds
  }

  const terragrunt = (directory: string): Promise<number> => {
    const flags = [
      '--provider-cache',
      `--provider-cache-dir=${join(home, directory)}`,
      `--provider-cache-registry-names=${BENCH_REGISTRY_HOST}`,
    ]
    return time([resolveToolPath('terragrunt'), 'run', '--tf-path=terraform', ...flags, '--', 'init'], using('origin'))
  }
  async function timeUnlocked(command: readonly string[], env: Record<string, string>): Promise<number> {
    const cwd = await laptop.project({ 'main.tf': files['main.tf'] ?? '' })
    return await time(command, env, cwd).finally(() => rm(cwd, { recursive: true }))
  }
  const unpacked = { ...team, TERRAMIRROR_CACHE_DIR: join(home, 'unpacked') }
  const installed = await laptop.project(files)
  const warm = {
    installed: () => time(INIT, using('origin'), installed),
    pluginCache: () => time(INIT, { ...using('mirror'), TF_PLUGIN_CACHE_DIR: join(home, 'plugins') }),
    terragruntWarm: () => terragrunt('warm'),
    unpacked: () => time(EXEC, unpacked),
    nothing: () => time([...TERRAMIRROR_COMMAND, 'exec', '--', 'true'], team),
  }
  // The first run also writes the lock file.
  for (const run of Object.values(warm)) await run()
  await waitForH1Hash(mirror.at(`${BIG_PROVIDER.provider}/${BIG_PROVIDER.version}.json`), caFile)
  const seconds = await BenchmarkRounds.run(testbed.rounds, {
    ...warm,
    origin: () => time(INIT, using('origin')),
    mirror: () => time(INIT, using('mirror')),
    mirrorUnlocked: () => timeUnlocked(INIT, using('mirror')),
    unpackedUnlocked: () => timeUnlocked(EXEC, unpacked),
    terragruntCold: () => timeCold(join(home, 'cold'), () => terragrunt('cold')),
    emptyRunner: () => timeCold(cache, () => time(EXEC, team)),
    cold: () => timeCold(cache, () => time(EXEC, {})),
    bareNothing: () => time([process.execPath, '-e', BARE_EXEC, `${mirror.url}healthz`, caFile], {}),
    bareUnpack: () => timeBareUnpack(testbed, BIG_PROVIDER.provider, origin.fast),
    bareUnpackSlow: () => timeBareUnpack(testbed, BIG_PROVIDER.provider, origin.slow),
  })
  type Candidate = Parameters<typeof seconds.spread>[0]
  const took = (what: string, name: Candidate) => rowWithoutTarget(what, formatMeasurement(seconds.spread(name), 's'))
  const overFloor = (what: string, name: keyof typeof MAX_RATIOS, ...work: Candidate[]) =>
    rowWithMaxRatio(`${what}, compared with its floor`, MAX_RATIOS[name], seconds.ratio(name, 'installed', ...work))
  const speedup = (what: string, name: Candidate, peer: Candidate) =>
    rowWithoutTarget(`speedup ${what}`, formatRatio(seconds.ratio(peer, name)))
  const rows = [
    took('from the origin', 'origin'),
    took('through the network mirror', 'mirror'),
    took('with a warm `plugin_cache_dir`', 'pluginCache'),
    took("Terragrunt's provider cache, empty", 'terragruntCold'),
    took("Terragrunt's provider cache, warm", 'terragruntWarm'),
    took('`exec`, nothing cached', 'cold'),
    took('`exec`, empty runner', 'emptyRunner'),
    took('`exec`, already unpacked', 'unpacked'),
    took('already installed (the lower limit)', 'installed'),
    took('no lock file, through the network mirror', 'mirrorUnlocked'),
    took('no lock file, `exec`, already unpacked', 'unpackedUnlocked'),
    took('bare Node.js unpacks the zip', 'bareUnpack'),
    took('bare Node.js unpacks the zip at 50 MB/s', 'bareUnpackSlow'),
    overFloor('`exec`, nothing cached', 'cold', 'bareUnpackSlow'),
    overFloor('`exec`, empty runner', 'emptyRunner', 'bareUnpack'),
    overFloor('`exec`, already unpacked', 'unpacked'),
    overFloor('no lock file, `exec`, already unpacked', 'unpackedUnlocked'),
    rowWithMinRatio('speedup if already unpacked, over the network mirror', 5, seconds.ratio('mirror', 'unpacked')),
    speedup("if already unpacked, over Terragrunt's warm cache", 'unpacked', 'terragruntWarm'),
    speedup('on an empty runner, over the network mirror', 'emptyRunner', 'mirror'),
    speedup('with nothing cached, over the origin', 'cold', 'origin'),
    speedup("with nothing cached, over Terragrunt's empty cache", 'cold', 'terragruntCold'),
    rowWithUpperLimit('peak memory of `exec`', 200, 'MB', computeMedianAndRange([Math.max(...peaks)])),
    took('time of `exec -- true`', 'nothing'),
    took('bare Node.js sends a request and runs `true`', 'bareNothing'),
    rowWithMaxRatio(
      '`exec -- true`, compared with its floor',
      MAX_START_RATIO,
      seconds.ratio('nothing', 'bareNothing'),
    ),
  ]
  return { title: 'terraform init', method: METHOD, rows }
}

/** 0 once the process has ended. */
function readPeakMB(pid: number | undefined): number {
  try {
    return Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1024
  } catch {
    return 0
  }
}
