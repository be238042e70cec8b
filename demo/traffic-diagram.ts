/** The measured traffic of one installation. */
export interface InstallTraffic {
  readonly client: string
  /** The number of requests from the client to the mirror. */
  readonly clientRequests: number
  readonly receivedBytes: number
  /** The mirror's requests to the origin, and how many were for archives. Undefined if the origin has stopped. */
  readonly fetched: { readonly requests: number; readonly archives: number } | undefined
  readonly archives: number
  readonly cachedBytes: number
}

/** Draws the requests between client, mirror and origin, and the size of the cache. */
export function drawTrafficDiagram(traffic: InstallTraffic): string[] {
  const client = box([traffic.client])
  const mirror = box(['Terramirror'])
  const origin = box([traffic.fetched === undefined ? 'origin: stopped' : 'origin registry'])
  const left = arrows(`${traffic.clientRequests} requests`, formatSize(traffic.receivedBytes))
  const right =
    traffic.fetched === undefined
      ? noArrows('unreachable')
      : arrows(`${traffic.fetched.requests} requests`, `${traffic.fetched.archives} archives`)
  const rows = client.map((line, row) => `${line}${left[row]}${mirror[row]}${right[row]}${origin[row]}`)
  const indent = ' '.repeat((client[0]?.length ?? 0) + (left[0]?.length ?? 0))
  const cache = `${traffic.archives} archives, ${formatSize(traffic.cachedBytes)} on disk`
  return [...rows, `${indent}      │`, `${indent}      └── ${cache}`].map((line) => line.trimEnd())
}

/** `5.0 MB`, in powers of 1000. */
export function formatSize(bytes: number): string {
  if (bytes < 1_000) return `${bytes} bytes`
  return bytes < 1_000_000 ? `${(bytes / 1_000).toFixed(1)} kB` : `${(bytes / 1_000_000).toFixed(1)} MB`
}

/** Four rows high. */
function box([text = '']: readonly string[]): string[] {
  const line = '─'.repeat(text.length + 2)
  return [`┌${line}┐`, `│ ${text} │`, `│${' '.repeat(text.length + 2)}│`, `└${line}┘`]
}

function arrows(there: string, back: string): string[] {
  const width = Math.max(there.length, back.length) + 5
  return [
    ` ${center(there, width)} `,
    ` ${'─'.repeat(width - 1)}▶ `,
    ` ◀${'─'.repeat(width - 1)} `,
    ` ${center(back, width)} `,
  ]
}

function noArrows(text: string): string[] {
  const width = text.length + 5
  const empty = ' '.repeat(width + 2)
  return [empty, ` ${center(text, width)} `, empty, empty]
}

function center(text: string, width: number): string {
  return text.padStart(Math.floor((width + text.length) / 2)).padEnd(width)
}
