import { createHash } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { ChaosRun } from './chaos.ts'

export interface IdleResourceSample {
  readonly step: number
  readonly life: number
  readonly heapMB: number
  readonly externalMB: number
  readonly rssMB: number
  readonly sockets: number
  readonly descriptors: number
}

/** Idle connections to origins are closed after 4 s, the worker for hashes after 30 s. */
const IDLE_TIMEOUT_MS = 45_000
const MAX_HEAP_MB = 120
const MAX_RSS_MB = 450
/** More heap growth than this between two samples of one process cannot be explained by caches. */
const MAX_HEAP_GROWTH_MB = 40

/** Fails unless an idle mirror releases all its resources. No request may be pending. */
export async function assertNoLeaksWhenIdle(
  chaos: ChaosRun,
  earlier: readonly IdleResourceSample[],
): Promise<IdleResourceSample> {
  const { mirror, world } = chaos
  mirror.closeClient()
  await until(chaos, 'the origin is not left alone', async () => world.origin.inFlight === 0)
  await until(
    chaos,
    'a download or a request to an origin is counted as running',
    async () => (await countRunning(chaos)) === 0,
  )
  mirror.closeClient()
  await until(
    chaos,
    'unfinished files are left in tmp/',
    async () => (await filesBelow(mirror.dataDir, 'tmp')).length === 0,
  )
  await until(chaos, 'files of the data folder are open', async () =>
    hasOnlyJournals((await mirror.openFiles()).filter((file) => file.startsWith(mirror.dataDir))),
  )
  // The public port and the one of the admin API, and the channel to this process.
  await until(chaos, 'sockets are open', async () => (await countSockets(chaos)) <= 4)
  // Immediates and background release checks need a short time to finish.
  await until(chaos, 'timers keep the mirror alive', async () => countTimers((await mirror.usage()).resources) <= 2)
  const { heapBytes, externalBytes, rssBytes } = await mirror.usage()
  const sample: IdleResourceSample = {
    step: chaos.step,
    life: mirror.life,
    heapMB: toMB(heapBytes),
    externalMB: toMB(externalBytes),
    rssMB: toMB(rssBytes),
    sockets: await countSockets(chaos),
    descriptors: (await mirror.openFiles()).length,
  }
  if (sample.heapMB > MAX_HEAP_MB || sample.rssMB > MAX_RSS_MB) chaos.fail(`memory: ${JSON.stringify(sample)}`)
  const first = earlier.find(({ life }) => life === sample.life)
  if (first !== undefined && sample.heapMB - first.heapMB > MAX_HEAP_GROWTH_MB) {
    chaos.fail(`the heap grows: ${JSON.stringify([first, sample])}`)
  }
  if (first !== undefined && sample.descriptors > first.descriptors + 3) {
    chaos.fail(`file descriptors grow: ${JSON.stringify([first, sample])}; ${(await mirror.openFiles()).join(' ')}`)
  }
  return sample
}

/** Fails if a stopped mirror has left temporary files, its lock, or a blob with the wrong digest. */
export async function assertDataDirectoryIntact(chaos: ChaosRun): Promise<void> {
  const { dataDir } = chaos.mirror
  const unfinished = await filesBelow(dataDir, 'tmp')
  if (unfinished.length > 0) chaos.fail(`after an orderly stop, tmp/ contains ${unfinished}`)
  if ((await readdir(dataDir)).includes('lock')) chaos.fail('after a stop in good order the lock is still there')
  const damaged = chaos.damagedDigests
  for (const file of await filesBelow(dataDir, 'blobs')) {
    const digest = createHash('sha256')
      .update(await readFile(file))
      .digest('hex')
    if (digest !== basename(file) && !damaged.has(basename(file))) chaos.fail(`${file} contains ${digest}`)
  }
}

async function until(chaos: ChaosRun, complaint: string, condition: () => Promise<boolean>): Promise<void> {
  const end = performance.now() + IDLE_TIMEOUT_MS
  while (!(await condition())) {
    if (performance.now() > end || chaos.violation !== undefined) {
      const files = (await chaos.mirror.openFiles()).join(' ')
      return chaos.fail(`${IDLE_TIMEOUT_MS} ms at rest, and ${complaint}; open: ${files}`)
    }
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}

/** The number of downloads and origin requests in flight, according to the mirror's metrics. */
async function countRunning({ mirror }: ChaosRun): Promise<number> {
  const text = (await mirror.request('/metrics')).body.toString()
  const gauges = text.matchAll(/^terramirror_(?:downloads|upstream_requests)_in_flight(?:\{.*\})? (\S+)$/gm)
  return [...gauges].reduce((sum, [, value]) => sum + Math.abs(Number(value)), 0)
}

async function countSockets({ mirror }: ChaosRun): Promise<number> {
  return (await mirror.openFiles()).filter((file) => file.startsWith('socket:')).length
}

function countTimers(resources: readonly string[]): number {
  return resources.filter((name) => name === 'Timeout' || name === 'Immediate').length
}

/** Each journal stays open, but only once. */
function hasOnlyJournals(files: readonly string[]): boolean {
  return files.every((file) => file.endsWith('.ndjson')) && new Set(files).size === files.length
}

async function filesBelow(dataDir: string, directory: string): Promise<string[]> {
  const entries = await readdir(join(dataDir, directory), { recursive: true, withFileTypes: true })
  return entries.filter((entry) => entry.isFile()).map((entry) => join(entry.parentPath, entry.name))
}

function toMB(bytes: number): number {
  return Math.round(bytes / 100_000) / 10
}
