import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type TLSSocket } from 'node:tls'

/**
 * `paced-probe.ts URL CA_FILE PER_SECOND` requests a URL at a fixed rate without waiting for responses, so a stall
 * counts for every request that it delays. Prints `ready` after a warm-up. On SIGINT, prints `p99 MS` for the requests
 * since then.
 */

const CONNECTIONS = 8
const [url = '', caFile = '', perSecond] = process.argv.slice(2)
const { host, hostname, port, pathname } = new URL(url)
const request = `GET ${pathname} HTTP/1.1\r\nHost: ${host}\r\n\r\n`
const connections = Array.from({ length: CONNECTIONS }, () => ({
  socket: connect({ host: hostname, port: Number(port), ca: readFileSync(caFile) }).setEncoding('latin1'),
  free: Promise.resolve(),
}))
let sent = 0

/** Uses a raw socket, because an HTTP client would take much of a core. The response must fit into one TLS record. */
async function exchange(socket: TLSSocket): Promise<void> {
  socket.write(request)
  const [response] = await once(socket, 'data')
  if (!/^HTTP\/1\.1 200 .*\}\s*$/s.test(response)) throw new Error(`${url}: ${response}`)
}

/** Milliseconds until the last byte, including the wait for a connection. */
async function timeRequest(): Promise<number> {
  const startedAt = performance.now()
  const connection = connections[sent++ % CONNECTIONS] as (typeof connections)[number]
  connection.free = connection.free.then(() => exchange(connection.socket))
  await connection.free
  return performance.now() - startedAt
}

for (let round = 0; round < 500; round++) await Promise.all(Array.from({ length: CONNECTIONS }, timeRequest))
await sleep(200)
const latencies: Promise<number>[] = []
const timer = setInterval(() => latencies.push(timeRequest()), 1_000 / Number(perSecond))
const stopped = once(process, 'SIGINT')
process.stdout.write('ready\n')
await stopped
clearInterval(timer)
const times = (await Promise.all(latencies)).sort((a, b) => a - b)
process.stdout.write(`p99 ${times[Math.ceil(times.length * 0.99) - 1]}\n`)
// The parent process ends this one.
await sleep(30_000)
