import { createHash, randomUUID } from 'node:crypto'
import { closeSync, openSync, readFileSync, readSync, writeSync } from 'node:fs'
import { createServer as createHttpServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { receiveOverTls } from './bare-download.ts'

/**
 * `bare-server.ts ORIGIN_URL CA_FILE [CERT_FILE KEY_FILE]` does only what any mirror must do for an uncached archive.
 * It receives the requested path over TLS, hashes it, writes it in the working directory, and then sends it.
 * Prints `port N` when it listens.
 */

const WRITE_BYTES = 128 * 1024
const SEND_BYTES = 256 * 1024
const [origin = '', caFile = '', certFile, keyFile] = process.argv.slice(2)

async function respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const file = openSync(randomUUID(), 'w+')
  const digest = createHash('sha256')
  let size = 0
  const onBlock = (block: Buffer): void => {
    digest.update(block)
    size += writeSync(file, block)
  }
  await receiveOverTls(new URL(request.url ?? '', origin), { caFile, blockBytes: WRITE_BYTES, onBlock })
  response.writeHead(200, { 'Content-Length': size, ETag: `"${digest.digest('hex')}"` })
  const buffer = Buffer.alloc(SEND_BYTES)
  for (let position = 0; position < size; position += SEND_BYTES) {
    const length = readSync(file, buffer, 0, SEND_BYTES, position)
    await new Promise((resolve) => response.write(buffer.subarray(0, length), resolve))
  }
  response.end()
  closeSync(file)
}

const server =
  certFile && keyFile
    ? createHttpsServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) }, respond)
    : createHttpServer(respond)
server.listen(0, '127.0.0.1', () => process.stdout.write(`port ${(server.address() as AddressInfo).port}\n`))
