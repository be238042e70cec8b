import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { connect } from 'node:tls'

const HEAD_END = '\r\n\r\n'
const TLS_RECORD_BYTES = 16 * 1024

export interface BareDownloadOptions {
  readonly caFile: string
  readonly blockBytes: number
  /** The block's memory is reused after the call. */
  readonly onBlock: (block: Buffer) => void
}

/**
 * Receives a file from nginx with the least work that Node.js allows: a TLS socket, no HTTP parser, and no allocations.
 * @throws Error unless the whole file arrives
 */
export async function receiveOverTls(url: URL, { caFile, blockBytes, onBlock }: BareDownloadOptions): Promise<void> {
  const record = Buffer.alloc(TLS_RECORD_BYTES)
  const block = Buffer.alloc(blockBytes)
  let head: string | undefined
  let [filled, received] = [0, 0]
  const onRecord = (length: number): boolean => {
    head ??= record.toString('latin1', 0, record.indexOf(HEAD_END))
    let position = received === 0 ? head.length + HEAD_END.length : 0
    received += length
    while (position < length) {
      const copied = record.copy(block, filled, position, length)
      position += copied
      filled = (filled + copied) % blockBytes
      if (filled === 0) onBlock(block)
    }
    return true
  }
  const options = { ca: readFileSync(caFile), onread: { buffer: record, callback: onRecord } }
  const socket = connect(Number(url.port), url.hostname, options)
  socket.write(`GET ${url.pathname} HTTP/1.0\r\nHost: ${url.host}${HEAD_END}`)
  await once(socket, 'close')
  const [, declared] = /^HTTP\/1\.1 200 .*\bContent-Length: (\d+)/s.exec(head ?? '') ?? []
  if (received !== `${head}${HEAD_END}`.length + Number(declared)) throw new Error(`${url}: ${received} bytes, ${head}`)
  onBlock(block.subarray(0, filled))
}
