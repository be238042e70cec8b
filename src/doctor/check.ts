import { settledWithin } from '../base/concurrency/deadline.ts'
import { isMirrorError } from '../base/errors.ts'
import { type Finding, findingsAbout } from './finding.ts'

export interface Check {
  readonly name: string
  /** Changes nothing, and stops when the signal fires. */
  run(signal: AbortSignal): Promise<readonly Finding[]>
}

/**
 * Runs checks at the same time and gives their findings in the order of the checks. Each has `limitMs`; one that fails
 * or does not end is a finding itself, and does not hide the others.
 */
export async function runChecks(checks: readonly Check[], limitMs: number): Promise<Finding[]> {
  const findings = await Promise.all(checks.map((check) => runCheck(check, limitMs)))
  return findings.flat()
}

async function runCheck({ name, run }: Check, limitMs: number): Promise<readonly Finding[]> {
  const about = findingsAbout(name)
  const signal = AbortSignal.timeout(limitMs)
  const hanging = 'Check whether the disk or the network is hanging.'
  try {
    const running = run(signal)
    // A moment later than the signal, because what the check has found until then says more.
    if (await settledWithin(running, limitMs + 500)) return await running
    return [about.problem(`no result after ${limitMs / 1000} s`, hanging)]
  } catch (error) {
    return [about.problem(textOf(error), signal.aborted ? hanging : 'This is unexpected: please report it.')]
  }
}

function textOf(error: unknown): string {
  if (isMirrorError(error)) return error.message
  const code = error instanceof Error && 'code' in error ? ` (${String(error.code)})` : ''
  return error instanceof Error ? `${error.message}${code}` : String(error)
}
