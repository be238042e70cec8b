import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BenchEnvironment } from './bench-environment.ts'
import { LOOP_DELAY_ENV, readLongestEventLoopBlock } from './bench-mirror.ts'
import { BIG_PROVIDER, publishBigProvider } from './big-provider.ts'
import { downloadWithCurl } from './load.ts'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportSection,
  formatMeasurement,
  rowWithMaxRatio,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { resolveToolPath } from './tools.ts'

const ROUNDS = 3
const POLL_MS = 100
const LIMIT_MS = 60_000

const METHOD = `Time from the last byte of a download until \`VERSION.json\` has the archive's \`h1:\` hash. The provider has 700 MB, like hashicorp/aws.
The peer is \`unzip -p\` piped into \`openssl dgst -sha256\`. The mirror's process measures how long its event loop is blocked during that time.`

/** How long the mirror takes to compute the `h1:` hash of a large provider. */
export async function measureH1HashTime(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const zip = await publishBigProvider(testbed)
  const blocks: number[] = []
  const seconds = await BenchmarkRounds.run(Math.min(testbed.rounds, ROUNDS), {
    mirror: async () => {
      const { h1Seconds, blockMs } = await computeByMirror(testbed)
      blocks.push(blockMs)
      return h1Seconds
    },
    tools: () => computeByTools(zip),
  })
  return {
    title: 'h1: of a large provider',
    method: METHOD,
    rows: [
      rowWithMaxRatio('compared with `unzip -p | openssl dgst -sha256`', 0.45, seconds.ratio('mirror', 'tools')),
      rowWithoutTarget('mirror', formatMeasurement(seconds.spread('mirror'), 's')),
      rowWithoutTarget('`unzip -p | openssl dgst -sha256`', formatMeasurement(seconds.spread('tools'), 's')),
      rowWithUpperLimit('longest block of the event loop', 20, 'ms', computeMedianAndRange(blocks)),
    ],
  }
}

async function computeByMirror(testbed: BenchEnvironment): Promise<{ h1Seconds: number; blockMs: number }> {
  await using mirror = await testbed.startMirror({ tls: false, env: LOOP_DELAY_ENV })
  const document = mirror.at(`${BIG_PROVIDER.provider}/${BIG_PROVIDER.version}.json`)
  await downloadWithCurl(document, testbed)
  await readLongestEventLoopBlock(mirror)
  await downloadWithCurl(mirror.at(`${BIG_PROVIDER.provider}/${BIG_PROVIDER.version}/linux_amd64/archive.zip`), testbed)
  const startedAt = performance.now()
  for (;;) {
    const text = await (await fetch(document)).text()
    const passed = performance.now() - startedAt
    if (text.includes('"h1:')) return { h1Seconds: passed / 1_000, blockMs: await readLongestEventLoopBlock(mirror) }
    if (passed > LIMIT_MS) throw new Error(`no h1 after ${LIMIT_MS / 1_000} s: ${text}`)
    await sleep(POLL_MS)
  }
}

async function computeByTools(zip: string): Promise<number> {
  const startedAt = performance.now()
  const unzip = spawn(resolveToolPath('unzip'), ['-p', zip, BIG_PROVIDER.program], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const openssl = spawn(resolveToolPath('openssl'), ['dgst', '-sha256'], { stdio: [unzip.stdout, 'ignore', 'inherit'] })
  const [[unzipped], [hashed]] = await Promise.all([once(unzip, 'exit'), once(openssl, 'exit')])
  if (unzipped !== 0 || hashed !== 0) throw new Error(`unzip ended with ${unzipped}, openssl with ${hashed}`)
  return (performance.now() - startedAt) / 1_000
}
