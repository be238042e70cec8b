import { note } from '../../command-line/terminal/output.ts'
import type { JobDisplay } from './job-display.ts'
import { ProgressLines } from './progress-lines.ts'

/** The display that fits: bars on a terminal, plain lines elsewhere, and nothing but words if it is to be quiet. */
export async function openDisplay({ quiet }: { readonly quiet: boolean }): Promise<JobDisplay> {
  if (quiet) return new Silence()
  if (!process.stderr.isTTY || process.env.TERM === 'dumb') return new ProgressLines()
  const { ProgressBars } = await import('./progress-bars.ts')
  return new ProgressBars(process.stderr)
}

class Silence implements JobDisplay {
  update(): void {}
  item(): void {}
  say(text: string): void {
    note(text)
  }
  close(): void {}
  [Symbol.dispose](): void {}
}
