import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { setTimeout as sleep } from 'node:timers/promises'

/*
 * `paced-probe.ts URL CA_FILE PER_SECOND`: asks for a document at a fixed rate, whether earlier answers have come or not, so a stall
 * counts for every request that meets it. Prints `ready` after a warm-up. On SIGINT, it prints `p99 MS` of the requests since then.
 */

const CONNECTIONS = 8
const [url = '', caFile = '', perSecond] = process.argv.slice(2)
const agent = new Agent({ ca: readFileSync(caFile), keepAlive: true, maxSockets: CONNECTIONS, scheduling: 'fifo' })

/** Milliseconds until the last byte, including the wait for a connection. */
async function ask(): Promise<number> {
  const startedAt = performance.now()
  const [answer] = await once(get(url, { agent }), 'response')
  if (answer.statusCode !== 200) throw new Error(`${url}: ${answer.statusCode}`)
  await once(answer.resume(), 'end')
  return performance.now() - startedAt
}

for (let round = 0; round < 500; round++) await Promise.all(Array.from({ length: CONNECTIONS }, ask))
await sleep(200)
const answers: Promise<number>[] = []
const timer = setInterval(() => answers.push(ask()), 1_000 / Number(perSecond))
const stopped = once(process, 'SIGINT')
process.stdout.write('ready\n')
await stopped
clearInterval(timer)
const times = (await Promise.all(answers)).sort((a, b) => a - b)
process.stdout.write(`p99 ${times[Math.ceil(times.length * 0.99) - 1]}\n`)
// Whoever started this ends it.
await sleep(30_000)
