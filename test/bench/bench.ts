import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { measureTokenAuthOverhead } from './authenticated-metadata.ts'
import { type BenchEnvironment, type BenchScope, openBenchEnvironment } from './bench-environment.ts'
import { measureCachedArchiveThroughput } from './cached-archives.ts'
import { measureConcurrentInits } from './concurrent-inits.ts'
import { measureLatencyDuringGitClones } from './git.ts'
import { measureJobsAsCacheGrows } from './growth.ts'
import { measureH1HashTime } from './h1.ts'
import { measureTerraformInit } from './init.ts'
import { measureLargeInventory } from './large-inventory.ts'
import { measureLatencyDuringDownloads } from './latency-during-downloads.ts'
import { measureMemoryWithManyClients } from './many-clients-memory.ts'
import { measureManyRootModules } from './many-roots.ts'
import { measureManyTerragruntUnits } from './many-units.ts'
import { measureMemory } from './memory.ts'
import { measureMetadataThroughput } from './metadata-throughput.ts'
import { measureNewSidecar } from './new-sidecar.ts'
import { describeRun, formatPerformancePage, PAGE_SECTIONS } from './performance-page.ts'
import { measureOriginRequests, measurePlainInit } from './plain-init.ts'
import { measureRegistryRoutes } from './registry-routes.ts'
import type { BenchReportSection } from './row.ts'
import { measureSeedImport } from './seed.ts'
import { measureSeedChain } from './seed-chain.ts'
import { measureStartupTime } from './startup.ts'
import { assertToolsInstalled, type BenchToolName } from './tools.ts'
import { measureUncachedDownloads } from './uncached-archives.ts'

const USAGE = `npm run bench -- [--only NAME,NAME | --write [--resume]] [--rounds N]

Measures terraform init and the server against their peers on this machine, and prints each figure with its target.

  --only     some of: SECTIONS
  --rounds   how often each comparison runs; default 5. One round of init or roots takes up to 2 minutes
  --write    measure the sections of docs/performance.md, and write that page
  --resume   measure only the sections that the last --write did not finish; pass the same --rounds
  --help     this text
`
const PAGE = new URL('../../docs/performance.md', import.meta.url)
/** The sections that the last `--write` has finished. */
const PROGRESS = new URL('../../build/bench-sections.json', import.meta.url)

const SECTIONS: Readonly<
  Record<
    string,
    { tools: readonly BenchToolName[]; measure: (testbed: BenchEnvironment) => Promise<BenchReportSection> }
  >
> = {
  init: { tools: ['terraform', 'terragrunt'], measure: measureTerraformInit },
  plain: { tools: ['terraform', 'tofu'], measure: measurePlainInit },
  requests: { tools: ['terraform', 'tofu'], measure: measureOriginRequests },
  roots: { tools: ['terraform', 'terragrunt'], measure: measureManyRootModules },
  documents: { tools: ['wrk', 'taskset'], measure: measureMetadataThroughput },
  routes: { tools: ['wrk', 'taskset'], measure: measureRegistryRoutes },
  archives: { tools: ['taskset'], measure: measureCachedArchiveThroughput },
  cold: { tools: [], measure: measureUncachedDownloads },
  beside: { tools: ['wrk', 'taskset'], measure: measureLatencyDuringDownloads },
  git: { tools: ['wrk', 'taskset'], measure: measureLatencyDuringGitClones },
  h1: { tools: ['unzip', 'openssl'], measure: measureH1HashTime },
  start: { tools: [], measure: measureStartupTime },
  seed: { tools: ['openssl'], measure: measureSeedImport },
  chain: { tools: [], measure: measureSeedChain },
  memory: { tools: [], measure: measureMemory },
  stock: { tools: [], measure: measureLargeInventory },
  growth: { tools: [], measure: measureJobsAsCacheGrows },
  units: { tools: [], measure: measureManyTerragruntUnits },
  token: { tools: ['wrk', 'taskset'], measure: measureTokenAuthOverhead },
  clients: { tools: [], measure: measureMemoryWithManyClients },
  morning: { tools: ['taskset', 'git', 'fcgiwrap'], measure: measureConcurrentInits },
  sidecar: { tools: ['git', 'fcgiwrap'], measure: measureNewSidecar },
}

try {
  process.exitCode = await main()
} catch (error) {
  console.error(error instanceof Error && error.cause === undefined ? error.message : error)
  process.exitCode = 1
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      only: { type: 'string' },
      rounds: { type: 'string', default: '5' },
      write: { type: 'boolean', default: false },
      resume: { type: 'boolean', default: false },
      help: { type: 'boolean', default: false },
    },
  })
  const usage = USAGE.replace('SECTIONS', Object.keys(SECTIONS).join(', '))
  const names = values.only?.split(',') ?? Object.keys(values.write ? PAGE_SECTIONS : SECTIONS)
  const unknown = names.filter((name) => SECTIONS[name] === undefined)
  const rounds = Number(values.rounds)
  const hasValidRounds = Number.isInteger(rounds) && rounds > 0
  const wouldWritePartOfPage = values.write && values.only !== undefined
  const wrong = unknown.length > 0 || !hasValidRounds || wouldWritePartOfPage || (values.resume && !values.write)
  if (values.help || wrong) {
    console.log(usage)
    return values.help ? 0 : 2
  }
  assertMachine(names)
  build()
  const startedAt = performance.now()
  const sections = new Map<string, BenchReportSection>(values.resume ? JSON.parse(readFileSync(PROGRESS, 'utf8')) : [])
  const listUnmeasured = () => names.filter((name) => !sections.has(name))
  for await (const [name, section] of measureEach(listUnmeasured(), { rounds, isForPage: values.write })) {
    sections.set(name, section)
    if (values.write) saveProgress(sections)
  }
  const minutes = (performance.now() - startedAt) / 60_000
  const missed = [...sections.values()].flatMap(({ rows }) => rows).filter(({ met }) => met === false)
  console.log(`${missed.length} targets not met, ${minutes.toFixed(1)} minutes`)
  const failed = listUnmeasured()
  if (failed.length > 0) {
    console.error(`Failed: ${failed.join(', ')}.${values.write ? ' Add --resume to keep the other sections.' : ''}`)
    return 1
  }
  if (values.write) writeFileSync(PAGE, formatPerformancePage(describeRun(rounds), sections))
  return 0
}

/** Prints and yields each section. If a section fails, prints its error and continues with the next section. */
async function* measureEach(names: readonly string[], scope: BenchScope): AsyncGenerator<[string, BenchReportSection]> {
  await using testbed = await openBenchEnvironment(scope)
  for (const name of names) {
    console.error(`Measuring ${name}…`)
    const startedAt = performance.now()
    const section = await SECTIONS[name]?.measure(testbed).catch((error: unknown) => console.error(error))
    if (!section) continue
    console.log(
      `${formatForTerminal(section)}\n${name} took ${Math.round((performance.now() - startedAt) / 1_000)} s\n`,
    )
    yield [name, section]
  }
}

function saveProgress(sections: ReadonlyMap<string, BenchReportSection>): void {
  mkdirSync(new URL('.', PROGRESS), { recursive: true })
  writeFileSync(PROGRESS, JSON.stringify([...sections]))
}

function formatForTerminal({ title, method, rows }: BenchReportSection): string {
  const lines = rows.map(({ what, measured, target, met }) => {
    const result = target === undefined ? '' : `  (target ${target}: ${met ? 'met' : 'NOT MET'})`
    return `  ${what}: ${measured}${result}`
  })
  return [title, method, ...lines].join('\n').replaceAll('`', '')
}

/** @throws Error that says what is missing */
function assertMachine(names: readonly string[]): void {
  if (process.platform !== 'linux') throw new Error('the benchmark reads /proc: it runs on Linux alone')
  if (cpus().length < 2) throw new Error('the benchmark needs two cores: one for servers, one for clients')
  assertToolsInstalled(['nginx', 'curl', ...names.flatMap((name) => SECTIONS[name]?.tools ?? [])])
}

/**
 * Builds the program, as `npm start` does.
 * @throws Error if the build fails
 */
function build(): void {
  const cwd = fileURLToPath(new URL('../..', import.meta.url))
  const { status } = spawnSync('npm', ['run', '--silent', 'build'], { cwd, stdio: 'inherit' })
  if (status !== 0) throw new Error('npm run build failed')
}
