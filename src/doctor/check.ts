import { isMirrorError } from '../base/errors.ts'
import { type Finding, findingsAbout } from './finding.ts'

/** One thing to check. */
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
  const late = Promise.withResolvers<readonly Finding[]>()
  const finding = about.problem(
    `no result after ${limitMs / 1000} s`,
    'Check whether the disk or the network is hanging.',
  )
  // A moment later than the signal, because what the check has found until then says more.
  const timer = setTimeout(() => late.resolve([finding]), limitMs + 500)
  try {
    return await Promise.race([run(signal), late.promise])
  } catch (error) {
    return [
      about.problem(
        textOf(error),
        signal.aborted ? 'Check whether the disk or the network is hanging.' : 'This is unexpected: please report it.',
      ),
    ]
  } finally {
    clearTimeout(timer)
  }
}

function textOf(error: unknown): string {
  if (isMirrorError(error)) return error.message
  const code = error instanceof Error && 'code' in error ? ` (${String(error.code)})` : ''
  return error instanceof Error ? `${error.message}${code}` : String(error)
}
