import { setTimeout as sleep } from 'node:timers/promises'
import { ARCHIVE, publishArchive } from './archives.ts'
import { waitForH1 } from './bench-mirror.ts'
import { download } from './load.ts'
import { spreadOf } from './rounds.ts'
import { below, type Row, type Section } from './row.ts'
import type { Stage } from './stage.ts'

const REST_MS = 3_000
const DOWNLOADS = 32
const ROUNDS = 3

const METHOD = `Resident memory of the process, with the options of \`npm start\`. The idle figure is taken ${REST_MS / 1_000} s after startup. The other two are
peaks: while ${DOWNLOADS} clients download, and while an archive of 150 MB is fetched, verified and hashed.`

/** How much memory a mirror takes. */
export async function measureMemory(stage: Stage): Promise<Section> {
  await publishArchive(stage)
  const idle: number[] = []
  const busy: number[] = []
  const cold: number[] = []
  for (let round = 0; round < Math.min(stage.rounds, ROUNDS); round++) {
    const { dataDir, peakMB } = await fetchOnce(stage)
    cold.push(peakMB)
    await using mirror = await stage.startMirror({ tls: true, dataDir })
    await sleep(REST_MS)
    idle.push(mirror.service.residentMB())
    await download(mirror.at(ARCHIVE), { ...stage, clients: DOWNLOADS })
    busy.push(mirror.service.peakMB())
  }
  const rows: Row[] = [
    below('idle', 90, 'MB', spreadOf(idle)),
    below(`${DOWNLOADS} downloads of a cached archive`, 120, 'MB', spreadOf(busy)),
    below('fetching an archive', 140, 'MB', spreadOf(cold)),
  ]
  return { title: 'Memory', method: METHOD, rows }
}

/** Starts a mirror, has it fetch the archive, and stops it. */
async function fetchOnce(stage: Stage): Promise<{ dataDir: string; peakMB: number }> {
  await using mirror = await stage.startMirror({ tls: true })
  await download(mirror.at('bench/archive/1.0.0.json'), stage)
  await download(mirror.at(ARCHIVE), stage)
  await waitForH1(mirror.at('bench/archive/1.0.0.json'), stage.caFile)
  return { dataDir: mirror.dataDir, peakMB: mirror.service.peakMB() }
}
