import type { Socket } from 'node:net'
import type { buildConnector } from 'undici'

/** Longer heads reach the parser unchanged. */
const MAX_HEAD_BYTES = 32 * 1024
const STATUS_PREFIX = 'HTTP/'
const FIELD = /^([!#$%&'*+.^_`|~\w-]+):(.*)$/s

/**
 * Makes the connections of `connect` accept the malformed response heads that Go's HTTP client accepts. undici's parser
 * rejects them and has no lenient mode, so heads are repaired as the parser reads them from the socket.
 * Only for pools without pipelining and without request bodies: every write must start a new exchange.
 */
export function withLenientHeaderParsing(connect: buildConnector.connector): buildConnector.connector {
  return (target, callback) =>
    connect(target, (...result) => {
      if (result[0] === null) repairHeads(result[1])
      callback(...result)
    })
}

function repairHeads(socket: Socket): void {
  const [read, write] = [socket.read.bind(socket), socket.write.bind(socket)]
  /** What has arrived of a head, in Latin-1. Undefined while a body is read. */
  let pending: string | undefined
  socket.write = ((...args: Parameters<typeof write>) => {
    pending = ''
    return write(...args)
  }) as Socket['write']
  socket.read = (size) => {
    // Node.js itself calls `read(0)` to refill the buffer.
    if (size !== undefined) return read(size)
    for (;;) {
      const chunk: Buffer | null = read()
      if (chunk === null || pending === undefined) return chunk
      const text = pending + chunk.toString('latin1')
      // Interim responses such as 103 come before the final head. They are dropped, as the parser would ignore them.
      const final = text.replace(/^(?:HTTP\/1\.1 10[02-9].*?\n\r?\n)+/s, '')
      const end = /\n\r?\n/.exec(final)
      const isHttp = STATUS_PREFIX.startsWith(final.slice(0, STATUS_PREFIX.length))
      pending = end === null && isHttp && text.length < MAX_HEAD_BYTES ? text : undefined
      if (pending !== undefined) continue
      if (end === null || !isHttp) return Buffer.from(text, 'latin1')
      return Buffer.from(repairHead(final.slice(0, end.index)) + final.slice(end.index + end[0].length), 'latin1')
    }
  }
}

/**
 * Accepts bare LF, folded lines and duplicate equal `Content-Length` headers, and drops fields whose name contains a
 * space. With both `Content-Length` and `Transfer-Encoding`, chunked encoding wins and the connection is not reused
 * (RFC 9112, 6.3). A 204 has no body, whatever length it declares.
 */
function repairHead(head: string): string {
  const [status = '', ...lines] = head
    .replace(/\r$/, '')
    .replace(/\r?\n[ \t]+/g, ' ')
    .split(/\r?\n/)
  const fields: string[] = []
  const lengths = new Set<string>()
  let isChunked = false
  for (const line of lines) {
    const [, name, value = ''] = FIELD.exec(line) ?? []
    if (name?.toLowerCase() === 'content-length') lengths.add(value.trim())
    else if (name !== undefined || !/^[\w -]+:/.test(line)) fields.push(line)
    isChunked ||= name?.toLowerCase() === 'transfer-encoding' && value.trim().toLowerCase() === 'chunked'
  }
  const isBodiless = status.split(' ')[1] === '204'
  if (isBodiless) lengths.delete('0')
  if ((isChunked || isBodiless) && lengths.size > 0) fields.push('Connection: close')
  else fields.push(...Array.from(lengths, (length) => `Content-Length: ${length}`))
  return [status, ...fields, '', ''].join('\r\n')
}
