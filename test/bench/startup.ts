import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BenchEnvironment } from './bench-environment.ts'
import { fillDataDirectory } from './fill-data-directory.ts'
import { BenchmarkRounds, type MedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'

const SIZES = [0, 10_000, 100_000]
const STARTS = 7
const COLD_STARTS = 3

const METHOD = `Time from process start until the mirror prints that it is serving, with ${STARTS} starts for each row.
The "cold" row has ${COLD_STARTS} starts, each after the page cache is dropped.`

export async function measureStartupTime(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const rows: BenchReportRow[] = []
  for (const packages of SIZES) {
    const dataDir = join(testbed.directory, `data-${packages}`)
    if (packages > 0) await fillDataDirectory(dataDir, packages)
    const start = () => startOnce(testbed, dataDir)
    const what = `${packages.toLocaleString('en')} packages`
    const times = await BenchmarkRounds.run(STARTS, { mirror: start })
    rows.push(rowWithoutTarget(`${what}, warm page cache`, formatMeasurement(times.spread('mirror'), 'ms')))
    if (packages === SIZES.at(-1)) rows.push(await measureColdStart(what, start))
  }
  return { title: 'Startup', method: METHOD, rows }
}

async function measureColdStart(what: string, start: () => Promise<number>): Promise<BenchReportRow> {
  if (!dropCaches()) return rowWithoutTarget(`${what}, cold`, 'not measured: only root can drop the page cache')
  const cold = await BenchmarkRounds.run(COLD_STARTS, {
    mirror: () => {
      dropCaches()
      return start()
    },
  })
  const spread: MedianAndRange = cold.spread('mirror')
  return rowWithUpperLimit(`${what}, cold`, 1_000, 'ms', spread)
}

async function startOnce(testbed: BenchEnvironment, dataDir: string): Promise<number> {
  await using mirror = await testbed.startMirror({ tls: true, dataDir })
  return mirror.readyMs
}

function dropCaches(): boolean {
  try {
    spawnSync('sync')
    writeFileSync('/proc/sys/vm/drop_caches', '3')
    return true
  } catch {
    return false
  }
}
