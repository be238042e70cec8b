/** The measured traffic between two programs. */
export interface Traffic {
  readonly requests: number
  /** The size of the responses. */
  readonly bytes: number
}

/** Draws a runner's traffic with its sidecar, and the sidecar's traffic with the mirror, beside the stopped origin. */
export function drawTrafficDiagram(toSidecar: Traffic, toMirror: Traffic): string[] {
  const gap = Array.from({ length: 4 }, () => ' '.repeat(5))
  const parts = [box('runner'), arrows(toSidecar), box('sidecar'), arrows(toMirror), box('mirror'), gap]
  return box('origin: stopped').map((end, row) => parts.map((part) => part[row]).join('') + end)
}

/** `5.0 MB`, in powers of 1000. */
function formatSize(bytes: number): string {
  if (bytes < 1_000) return `${bytes} bytes`
  return bytes < 1_000_000 ? `${(bytes / 1_000).toFixed(1)} kB` : `${(bytes / 1_000_000).toFixed(1)} MB`
}

/** Four rows high. */
function box(text: string): string[] {
  const line = '─'.repeat(text.length + 2)
  return [`┌${line}┐`, `│ ${text} │`, `│${' '.repeat(text.length + 2)}│`, `└${line}┘`]
}

function arrows({ requests, bytes }: Traffic): string[] {
  const [there, back] = [`${requests} requests`, formatSize(bytes)]
  const width = Math.max(there.length, back.length) + 5
  return [
    ` ${center(there, width)} `,
    ` ${'─'.repeat(width - 1)}▶ `,
    ` ◀${'─'.repeat(width - 1)} `,
    ` ${center(back, width)} `,
  ]
}

function center(text: string, width: number): string {
  return text.padStart(Math.floor((width + text.length) / 2)).padEnd(width)
}
