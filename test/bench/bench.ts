import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { type BenchEnvironment, openBenchEnvironment } from './bench-environment.ts'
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
import { measureMetadataThroughput, measureTokenAuthOverhead } from './metadata-throughput.ts'
import { measureNewSidecar } from './new-sidecar.ts'
import { measureOriginRequests, measurePlainInit } from './plain-init.ts'
import { measureRegistryRoutes } from './registry-routes.ts'
import {
  describeRun,
  formatPerformancePage,
  formatSectionForTerminal,
  mergeReportSections,
  parsePerformancePage,
  replacePerformanceSummary,
} from './report.ts'
import type { BenchReportSection } from './row.ts'
import { measureSeedImport } from './seed.ts'
import { measureSeedChain } from './seed-chain.ts'
import { measureStartupTime } from './startup.ts'
import { assertToolsInstalled, type BenchToolName } from './tools.ts'
import { measureUncachedDownloads } from './uncached-archives.ts'

const USAGE = `npm run bench -- [--only NAME,NAME] [--rounds N] [--write]

Measures terraform init and the server against their peers on this machine, and prints each figure with its target.

  --only     some of: SECTIONS
  --rounds   how often each comparison runs; default 5. One round of init or roots takes up to 2 minutes
  --write    put the measured sections into docs/internals/performance-figures.md, and their summary into docs/comparison.md
  --help     this text
`
const DOCS = new URL('../../docs/', import.meta.url)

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
      help: { type: 'boolean', default: false },
    },
  })
  const usage = USAGE.replace('SECTIONS', Object.keys(SECTIONS).join(', '))
  const names = values.only?.split(',') ?? Object.keys(SECTIONS)
  const unknown = names.filter((name) => SECTIONS[name] === undefined)
  const rounds = Number(values.rounds)
  const wrong = unknown.length > 0 || !(Number.isInteger(rounds) && rounds > 0)
  if (values.help || wrong) {
    console.log(usage)
    return values.help ? 0 : 2
  }
  assertMachine(names)
  build()
  const startedAt = performance.now()
  const sections = await measureAll(names, { rounds, write: values.write })
  const minutes = (performance.now() - startedAt) / 60_000
  const failed = sections.flatMap(({ rows }) => rows).filter(({ met }) => met === false)
  console.log(`${failed.length} targets not met, ${minutes.toFixed(1)} minutes`)
  return 0
}

async function measureAll(
  names: readonly string[],
  { rounds, write }: { rounds: number; write: boolean },
): Promise<BenchReportSection[]> {
  await using testbed = await openBenchEnvironment(rounds)
  const sections: BenchReportSection[] = []
  for (const name of names) {
    console.error(`Measuring ${name}…`)
    const section = await SECTIONS[name]?.measure(testbed)
    if (section === undefined) continue
    sections.push(section)
    console.log(`${formatSectionForTerminal(section)}\n`)
    if (write) writePages({ ...section, method: `${section.method}\n\n${describeRun(rounds)}` })
  }
  return sections
}

function writePages(section: BenchReportSection): void {
  const figures = new URL('internals/performance-figures.md', DOCS)
  const sections = mergeReportSections(parsePerformancePage(readFileSync(figures, 'utf8')), [section])
  writeFileSync(figures, formatPerformancePage(sections))
  const summary = new URL('comparison.md', DOCS)
  writeFileSync(summary, replacePerformanceSummary(readFileSync(summary, 'utf8'), sections))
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
