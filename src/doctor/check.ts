import { settledWithin } from '../base/concurrency/deadline.ts'
import { hasErrorCode, isMirrorError } from '../base/errors.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** How long a check may take to end after its signal has fired. */
const GRACE_MS = 500

export interface DoctorCheck {
  readonly name: string
  /** Changes nothing, and stops when the signal fires. */
  run(signal: AbortSignal): Promise<readonly DoctorFinding[]>
}

/**
 * Runs checks concurrently, each with its own timeout, and returns their findings in the order of the checks. A check
 * that throws or times out becomes a finding, and does not hide the others.
 */
export async function runDoctorChecks(checks: readonly DoctorCheck[], timeoutMs: number): Promise<DoctorFinding[]> {
  const findings = await Promise.all(checks.map((check) => runCheck(check, timeoutMs)))
  return findings.flat()
}

async function runCheck({ name, run }: DoctorCheck, timeoutMs: number): Promise<readonly DoctorFinding[]> {
  const report = createDoctorFindingFactory(name)
  const signal = AbortSignal.timeout(timeoutMs)
  const hanging = 'Check whether the disk or the network is hanging.'
  try {
    const running = run(signal)
    await settledWithin(running, timeoutMs)
    // Partial findings are more useful than a timeout. A separate wait gives them this time on a stalled machine too.
    if (await settledWithin(running, GRACE_MS)) return await running
    return [report.problem(`no result after ${timeoutMs / 1000} s`, hanging)]
  } catch (error) {
    if (hasErrorCode(error, 'CONFIGURATION')) return [report.problem(error.message, 'Correct that setting.')]
    return [report.problem(describeError(error), signal.aborted ? hanging : 'This is unexpected: please report it.')]
  }
}

function describeError(error: unknown): string {
  if (isMirrorError(error)) return error.message
  const code = error instanceof Error && 'code' in error ? ` (${String(error.code)})` : ''
  return error instanceof Error ? `${error.message}${code}` : String(error)
}
