import { readFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { createServer } from 'node:tls'

/*
 * `bare-server.ts CERT KEY BYTES`: the least that Node.js can do for a document over TLS. It answers whatever arrives with the
 * same prepared bytes, and serves as a yardstick only. Prints `port N`.
 */

const [certFile = '', keyFile = '', bytes] = process.argv.slice(2)
const answer = Buffer.from(`HTTP/1.1 200 OK\r\nContent-Length: ${bytes}\r\n\r\n${' '.repeat(Number(bytes))}`)

const server = createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile), noDelay: true }, (socket) => {
  socket.on('data', () => socket.write(answer)).on('error', () => undefined)
})
server.listen(0, '127.0.0.1', () => process.stdout.write(`port ${(server.address() as AddressInfo).port}\n`))
