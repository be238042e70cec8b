import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type TLSSocket } from 'node:tls'

/*
 * `paced-probe.ts URL CA_FILE PER_SECOND`: asks for a document at a fixed rate, whether earlier answers have come or not, so a stall
 * counts for every request that meets it. Prints `ready` after a warm-up. On SIGINT, it prints `p99 MS` of the requests since then.
 */

const CONNECTIONS = 8
const [url = '', caFile = '', perSecond] = process.argv.slice(2)
const { host, hostname, port, pathname } = new URL(url)
const request = `GET ${pathname} HTTP/1.1\r\nHost: ${host}\r\n\r\n`
const connections = Array.from({ length: CONNECTIONS }, () => ({
  socket: connect({ host: hostname, port: Number(port), ca: readFileSync(caFile) }).setEncoding('latin1'),
  free: Promise.resolve(),
}))
let asked = 0

/** On a bare socket, because an HTTP client would take much of a core. The answer must fit into one TLS record. */
async function exchange(socket: TLSSocket): Promise<void> {
  socket.write(request)
  const [answer] = await once(socket, 'data')
  if (!/^HTTP\/1\.1 200 .*\}\s*$/s.test(answer)) throw new Error(`${url}: ${answer}`)
}

/** Milliseconds until the last byte, including the wait for a connection. */
async function ask(): Promise<number> {
  const startedAt = performance.now()
  const connection = connections[asked++ % CONNECTIONS] as (typeof connections)[number]
  connection.free = connection.free.then(() => exchange(connection.socket))
  await connection.free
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
