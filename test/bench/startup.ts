import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { BenchEnvironment } from './bench-environment.ts'
import { fillDataDirectory } from './fill-data-directory.ts'
import { BenchmarkRounds, type MedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const SIZES = [0, 10_000, 100_000]
const STARTS = 7
const COLD_STARTS = 3

const METHOD = `Time from process start until the mirror prints that it is serving, with ${STARTS} starts for each row. The peer is the same code compiled by \`tsc\`,
without bundling or a compile cache. The "cold" row has ${COLD_STARTS} starts, each after the page cache is dropped.`

export async function measureStartupTime(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const unbundled = compileUnbundled(testbed)
  const rows: BenchReportRow[] = []
  for (const packages of SIZES) {
    const dataDir = join(testbed.directory, `data-${packages}`)
    if (packages > 0) await fillDataDirectory(dataDir, packages)
    const start = (main?: string) => startOnce(testbed, dataDir, main)
    const what = `${packages.toLocaleString('en')} packages`
    const times = await BenchmarkRounds.run(STARTS, { mirror: () => start(), unbundled: () => start(unbundled) })
    if (packages === 0) {
      rows.push(rowWithMaxRatio(`${what}, compared with the unbundled code`, 0.65, times.ratio('mirror', 'unbundled')))
      rows.push(rowWithoutTarget(`${what}, unbundled code`, formatMeasurement(times.spread('unbundled'), 'ms')))
    }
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

async function startOnce(testbed: BenchEnvironment, dataDir: string, main?: string): Promise<number> {
  await using mirror = await testbed.startMirror({
    tls: true,
    dataDir,
    ...(main === undefined ? {} : { main, env: { NODE_DISABLE_COMPILE_CACHE: '1' } }),
  })
  return mirror.readyMs
}

/** Compiles the sources with `tsc`, into a directory from which they can resolve their dependencies. */
function compileUnbundled({ directory }: BenchEnvironment): string {
  const target = join(directory, 'unbundled')
  mkdirSync(target)
  symlinkSync(join(ROOT, 'node_modules'), join(target, 'node_modules'))
  copyFileSync(join(ROOT, 'package.json'), join(target, 'package.json'))
  const out = join(target, 'dist')
  const options = ['-p', join(ROOT, 'tsconfig.build.json'), '--outDir', out, '--incremental', 'false']
  const noInfo = ['--tsBuildInfoFile', 'null', '--sourceMap', 'false']
  const tsc = join(ROOT, 'node_modules', '.bin', 'tsc')
  const { status, stdout } = spawnSync(process.execPath, [tsc, ...options, ...noInfo], { encoding: 'utf8' })
  if (status !== 0) throw new Error(`tsc ended with ${status}: ${stdout}`)
  return join(out, 'main.js')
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
