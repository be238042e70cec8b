import { execFile } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { LOCK_FILE, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { formatHostBlock, networkMirrorConfig } from '../fixtures/terraform-cli.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { waitForH1Hash } from './bench-mirror.ts'
import { BIG_PROVIDER, MEDIUM_PROVIDER, publishBigProvider } from './big-provider.ts'
import { timeBareUnpack } from './floors.ts'
import { TERRAMIRROR_COMMAND } from './init.ts'
import { BenchmarkRounds } from './rounds.ts'
import {
  type BenchReportSection,
  formatMeasurement,
  formatRatio,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'
import { resolveToolPath } from './tools.ts'

const UNITS = 12
const MAIN = `terraform {\n  required_providers {\n    big = { source = "${BENCH_REGISTRY_HOST}/${MEDIUM_PROVIDER.provider}" }\n  }\n}\n`

/** The most time for `exec`, as a multiple of the floor. It starts Node.js for each unit. */
const MAX_RATIO_LOCKED = 1.5
/** Without a lock file, it also runs `terraform version` and resolves the version in each unit. */
const MAX_RATIO_UNLOCKED = 1.6

const METHOD = `\`terragrunt run --all init\` initializes ${UNITS} units that share a provider of 400 MB, unpacked. The runner is empty, and the mirror has the provider cached.
Terragrunt's provider cache downloads from the same mirror. Disk space includes the cache, and counts hard links once.
The floor is a second run in the same units, where each client only hashes the provider, plus the time that bare Node.js takes to unpack the zip once.`

/** How long `init` takes in a repository with many root modules. */
export async function measureManyRootModules(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishBigProvider(testbed, MEDIUM_PROVIDER)
  await using mirror = await testbed.startMirror({ tls: true })
  await using laptop = await TestLaptop.create()
  const { caFile } = testbed
  await laptop.write({
    'registry.tfrc': formatHostBlock(BENCH_REGISTRY_HOST, {
      'providers.v1': `${mirror.url}v1/providers/${BENCH_REGISTRY_HOST}/`,
    }),
    'mirror.tfrc': networkMirrorConfig(`${mirror.url}providers/`),
  })
  const using = (name: string) => ({ TF_CLI_CONFIG_FILE: join(laptop.home, `${name}.tfrc`), SSL_CERT_FILE: caFile })
  const first = await laptop.project({ 'main.tf': MAIN })
  await waitForProcessResult(laptop.start(['terraform', 'init'], { cwd: first, env: using('registry') }))
  const lock = await readFile(join(first, LOCK_FILE), 'utf8')
  await waitForH1Hash(mirror.at(`${MEDIUM_PROVIDER.provider}/${BIG_PROVIDER.version}.json`), caFile)

  const terragrunt = [resolveToolPath('terragrunt'), 'run', '--all', '--non-interactive', '--tf-path=terraform']
  const setups = {
    mirror: { command: terragrunt, env: using('mirror') },
    terragrunt: {
      command: [...terragrunt, '--provider-cache', `--provider-cache-registry-names=${BENCH_REGISTRY_HOST}`],
      env: { ...using('mirror'), TG_PROVIDER_CACHE_DIR: laptop.cache },
    },
    exec: {
      command: [...TERRAMIRROR_COMMAND, 'exec', '--', ...terragrunt],
      env: { TERRAMIRROR_URL: mirror.url, TERRAMIRROR_CA_FILE: caFile },
    },
  }
  const disk = new BenchmarkRounds<keyof typeof setups>()

  function createUnits({ isLocked }: { isLocked: boolean }): Promise<string> {
    const unit = Object.entries({ 'main.tf': MAIN, 'terragrunt.hcl': '', ...(isLocked && { [LOCK_FILE]: lock }) })
    const units = Array.from({ length: UNITS }, (_, index) => unit.map(([name, text]) => [`${index}/${name}`, text]))
    return laptop.project(Object.fromEntries(units.flat()))
  }

  async function timeInit(setup: keyof typeof setups, cwd: string): Promise<number> {
    const { command, env } = setups[setup]
    const startedAt = performance.now()
    const { code, stdout, stderr } = await waitForProcessResult(laptop.start([...command, '--', 'init'], { cwd, env }))
    if (code !== 0) throw new Error(stdout + stderr)
    return (performance.now() - startedAt) / 1_000
  }

  /** Runs in new units, on an empty runner. */
  async function time(setup: keyof typeof setups, { isLocked }: { isLocked: boolean }): Promise<number> {
    const cwd = await createUnits({ isLocked })
    const seconds = await timeInit(setup, cwd)
    if (setup === 'exec' && (await readFile(join(cwd, '0', LOCK_FILE), 'utf8')) !== lock)
      throw new Error('the lock file differs from that of a plain init')
    const usage = await promisify(execFile)('du', ['--summarize', '--total', '--block-size=1MB', cwd, laptop.home])
    if (!isLocked) disk.add(setup, Number(/(\d+)\s+total/.exec(usage.stdout)?.[1]))
    for (const directory of [cwd, laptop.cache]) await rm(directory, { recursive: true, force: true })
    return seconds
  }

  // The units keep their hard links to the provider when the cache is deleted.
  const installed = await createUnits({ isLocked: true })
  await timeInit('exec', installed)
  await rm(laptop.cache, { recursive: true })
  const seconds = await BenchmarkRounds.run(testbed.rounds, {
    mirror: () => time('mirror', { isLocked: false }),
    terragrunt: () => time('terragrunt', { isLocked: false }),
    exec: () => time('exec', { isLocked: false }),
    terragruntLocked: () => time('terragrunt', { isLocked: true }),
    execLocked: () => time('exec', { isLocked: true }),
    floor: async () =>
      (await timeInit('mirror', installed)) +
      (await timeBareUnpack(testbed, MEDIUM_PROVIDER.provider, testbed.origin.fast)),
  })
  const took = (what: string, name: Parameters<typeof seconds.spread>[0]) =>
    rowWithoutTarget(what, formatMeasurement(seconds.spread(name), 's'))
  const rows = [
    took('without lock files, through the network mirror', 'mirror'),
    took("without lock files, Terragrunt's provider cache", 'terragrunt'),
    took('without lock files, `exec`', 'exec'),
    took("with lock files, Terragrunt's provider cache", 'terragruntLocked'),
    took('with lock files, `exec`', 'execLocked'),
    took('the floor', 'floor'),
    rowWithMaxRatio(
      'without lock files, `exec`, compared with the floor',
      MAX_RATIO_UNLOCKED,
      seconds.ratio('exec', 'floor'),
    ),
    rowWithMaxRatio(
      'with lock files, `exec`, compared with the floor',
      MAX_RATIO_LOCKED,
      seconds.ratio('execLocked', 'floor'),
    ),
    rowWithoutTarget(
      "speedup without lock files, over Terragrunt's cache",
      formatRatio(seconds.ratio('terragrunt', 'exec')),
    ),
    rowWithoutTarget(
      "speedup with lock files, over Terragrunt's cache",
      formatRatio(seconds.ratio('terragruntLocked', 'execLocked')),
    ),
    rowWithoutTarget('disk space through the network mirror', formatMeasurement(disk.spread('mirror'), 'MB')),
    rowWithoutTarget("disk space with Terragrunt's provider cache", formatMeasurement(disk.spread('terragrunt'), 'MB')),
    rowWithUpperLimit('disk space with `exec`', 450, 'MB', disk.spread('exec')),
  ]
  return { title: 'Many root modules', method: METHOD, rows }
}
