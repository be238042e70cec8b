/** What has happened in a run. */
export class SimulationLog {
  readonly lines: string[] = []
  readonly counts: Record<string, number> = {}
  readonly violations: string[] = []
  week = 0

  count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1
  }

  record(event: string, ...details: readonly string[]): void {
    this.count(event)
    this.lines.push(`week ${this.week}: ${event}: ${details.join('\n').trim().replaceAll(/\n+/g, '\n    ')}`)
  }

  /** The run goes on, so that one fault does not hide the next. */
  violate(summary: string, ...details: readonly string[]): void {
    this.violations.push(`week ${this.week}: ${summary}`)
    this.record('VIOLATION', summary, ...details)
  }
}
