const LENGTH_BYTES = 4
const PACKET_LENGTH = /^[0-9a-f]{4}$/
const SERVICE_LINE = '# service=git-upload-pack'
/** An object ID and a name. The first ref also has the server's capabilities. */
const REF_LINE = /^([0-9a-f]{40}|[0-9a-f]{64}) (HEAD|refs\/[^\s\0]+)(?:\0(.*))?$/
const DEFAULT_BRANCH = /(?:^| )symref=HEAD:(\S+)/

/**
 * Parses a response to `info/refs?service=git-upload-pack` in protocol version 0. Returns the refs as
 * `git ls-remote --symref` prints them. Undefined unless the response is a complete list of at least one ref, and has
 * nothing else.
 */
export function parseRefAdvertisement(body: Buffer): string | undefined {
  const sections = splitPacketLines(body)
  if (sections?.length !== 2) return undefined
  const [header = [], refs = []] = sections
  const namesService = header.length === 1 && header[0] === SERVICE_LINE
  if (!namesService || refs.length === 0) return undefined

  const [, , , capabilities = ''] = REF_LINE.exec(refs[0] ?? '') ?? []
  const [, defaultBranch] = DEFAULT_BRANCH.exec(capabilities) ?? []
  let listing = ''
  for (const line of refs) {
    const [, id, name] = REF_LINE.exec(line) ?? []
    if (name === undefined) return undefined
    if (name === 'HEAD' && defaultBranch !== undefined) listing += `ref: ${defaultBranch}\tHEAD\n`
    listing += `${id}\t${name}\n`
  }
  return listing
}

/** Splits git's pkt-lines into sections, each of which ends with a flush packet. Undefined if the framing is broken. */
function splitPacketLines(body: Buffer): string[][] | undefined {
  const sections: string[][] = []
  let lines: string[] = []
  let offset = 0
  while (offset < body.length) {
    const start = offset + LENGTH_BYTES
    const digits = body.toString('latin1', offset, start)
    if (!PACKET_LENGTH.test(digits)) return undefined
    const length = Number.parseInt(digits, 16)
    const isFlush = length === 0
    if (isFlush) {
      sections.push(lines)
      lines = []
      offset = start
      continue
    }
    const end = offset + length
    if (end < start || end > body.length) return undefined
    lines.push(body.toString('utf8', start, end).replace(/\n$/, ''))
    offset = end
  }
  return lines.length === 0 ? sections : undefined
}
