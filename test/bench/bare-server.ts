import { readFileSync } from 'node:fs'
import type { AddressInfo, Socket } from 'node:net'
import { createServer } from 'node:tls'

/*
 * `bare-server.ts CERT KEY BYTES`: the least that Node.js can do for a document over TLS. It answers whatever arrives with the
 * same prepared bytes, in batches like the mirror, and serves as a yardstick only. Prints `port N`.
 */

const [certFile = '', keyFile = '', bytes] = process.argv.slice(2)
const answer = Buffer.from(`HTTP/1.1 200 OK\r\nContent-Length: ${bytes}\r\n\r\n${' '.repeat(Number(bytes))}`)

const waiting: Socket[] = []

function flush(): void {
  for (const socket of waiting.splice(0)) socket.write(answer)
}

const server = createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile), noDelay: true }, (socket) => {
  socket.on('data', () => waiting.push(socket) === 1 && setImmediate(flush)).on('error', () => undefined)
})
server.listen(0, '127.0.0.1', () => process.stdout.write(`port ${(server.address() as AddressInfo).port}\n`))
