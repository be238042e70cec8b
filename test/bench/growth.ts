import { join } from 'node:path'
import { TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { freePorts } from '../fixtures/free-port.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import {
  type BenchMirror,
  countCachedPackages,
  LOOP_DELAY_ENV,
  pollUntil,
  readLongestEventLoopBlock,
} from './bench-mirror.ts'
import { fillDataDirectory, GENERATED_PACKAGE_PLATFORMS } from './fill-data-directory.ts'
import { TERRAMIRROR_COMMAND } from './init.ts'
import { type BenchReportSection, formatTwoSignificantDigits, rowWithoutTarget } from './row.ts'

const MAX_PAUSE_MS = 250
const TOKEN = 'the-admin-token-of-the-benchmark-0123456789'
const SEALED = { mode: 'sealed', origins: { 'registry.terraform.io': {} }, verification: { signatures: 'whenListed' } }

const METHOD = `Each job runs once with 1,000 and once with 10,000 tiny, unsigned archives. All belong to one provider with ${GENERATED_PACKAGE_PLATFORMS.length} platforms, so its version list grows too.
\`warm\` names every version, and finds all of them cached. The times include the start of the command. A pause is the CPU time of the mirror's main
thread between two timer ticks. No client gets a response during a pause.`

/** How the jobs slow down as the cache grows. */
export async function measureJobsAsCacheGrows(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const [few, many] = [await runJobs(testbed, 1_000), await runJobs(testbed, 10_000)]
  const rows = few.flatMap((from, index) => {
    const { job, seconds, pauseMs } = many[index] ?? from
    const pause = rowWithoutTarget(
      `${job}, longest pause`,
      `${formatTwoSignificantDigits(from.pauseMs)} → ${formatTwoSignificantDigits(pauseMs)} ms`,
    )
    return [
      rowWithoutTarget(
        `${job}, time`,
        `${formatTwoSignificantDigits(from.seconds)} → ${formatTwoSignificantDigits(seconds)} s (${formatTwoSignificantDigits(seconds / from.seconds)} x)`,
      ),
      { ...pause, target: `< ${MAX_PAUSE_MS} ms`, met: Math.max(from.pauseMs, pauseMs) < MAX_PAUSE_MS },
    ]
  })
  return { title: 'From 1,000 to 10,000 archives', method: METHOD, rows }
}

async function runJobs(testbed: BenchEnvironment, archives: number) {
  await using laptop = await TestLaptop.create()
  const dataDir = join(laptop.root, 'data')
  const length = archives / GENERATED_PACKAGE_PLATFORMS.length
  const { provider } = await fillDataDirectory(dataDir, archives, length)
  await laptop.write({ versions: Array.from({ length }, (_, minor) => `${provider}@1.${minor}.0\n`).join('') })
  const [port] = await freePorts(1)
  const start = (config: Record<string, unknown>) =>
    testbed.startMirror({ tls: false, dataDir, env: LOOP_DELAY_ENV, config })
  const costs: { job: string; seconds: number; pauseMs: number }[] = []
  async function measure(job: string, mirror: BenchMirror, work: () => Promise<void>): Promise<void> {
    await readLongestEventLoopBlock(mirror)
    const startedAt = performance.now()
    await work()
    costs.push({
      job,
      seconds: (performance.now() - startedAt) / 1_000,
      pauseMs: await readLongestEventLoopBlock(mirror),
    })
  }
  async function command(line: string): Promise<void> {
    const args = [...line.split(' '), '--server', `http://127.0.0.1:${port}`, '--token', TOKEN]
    const { code, stdout, stderr } = await waitForProcessResult(laptop.start([...TERRAMIRROR_COMMAND, ...args]))
    if (code !== 0) throw new Error(`${line}: ${stdout.slice(-1_000)}${stderr.slice(-1_000)}`)
  }
  {
    await using mirror = await start({ ...SEALED, admin: { listen: { port }, token: TOKEN } })
    await pollUntil(async () => (await countCachedPackages(mirror)) === archives, 200)
    // The first request loads the code of the admin API.
    await command('list')
    const warm = 'warm --from-file versions --platform all'
    for (const line of [
      'list --all',
      'verify',
      warm,
      'export all.tar',
      `purge ${provider} --forget --yes`,
      'import all.tar',
    ])
      await measure(`\`${line.split(' ')[0]}\``, mirror, () => command(line))
  }
  await using full = await start({ archives: { maxSize: '1MB' } })
  await measure('evicting 90%', full, () =>
    pollUntil(async () => (await countCachedPackages(full)) <= archives / 10, 200),
  )
  return costs
}
