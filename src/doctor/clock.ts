import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

/** The `Date` header has whole seconds, and a response takes time. */
const TOLERANCE_MS = 30_000
/** Beyond this skew, newly issued certificates and signatures are rejected. */
const CRITICAL_SKEW_MS = 10 * 60_000

/**
 * Compares this machine's clock with the origins' clocks, or else with the files that the mirror wrote last. `dates`
 * are in milliseconds since 1970. Their median is used, because one origin may be wrong.
 */
export async function diagnoseClockSkew(
  dates: readonly number[],
  { config, now }: DoctorContext,
): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory('clock')
  const here = now()
  const remedy = 'Set the clock (NTP). In a virtual machine or container, set the clock of its host.'
  const sorted = dates.map((date) => here.getTime() - date).sort((a, b) => a - b)
  const ahead = sorted[Math.floor((sorted.length - 1) / 2)]
  if (ahead === undefined) {
    const written = await findNewest(config.dataDir)
    if (written !== undefined && written.at - here.getTime() > CRITICAL_SKEW_MS) {
      const at = new Date(written.at).toISOString()
      return report.problem(`the time here is ${here.toISOString()}, but ${written.file} was written at ${at}`, remedy)
    }
    return report.skipped(`the time here is ${here.toISOString()}; no origin sent a time to compare it with`)
  }
  const amount = `${Math.round(Math.abs(ahead) / 1000)} s ${ahead > 0 ? 'ahead of' : 'behind'} the origins`
  if (Math.abs(ahead) > CRITICAL_SKEW_MS) {
    const text = `${here.toISOString()} is ${amount}: certificates, signatures and caches are checked against a wrong time`
    return report.problem(text, remedy)
  }
  if (Math.abs(ahead) > TOLERANCE_MS) return report.warning(`${here.toISOString()} is ${amount}`, remedy)
  return report.ok(`it agrees with the origins (${Math.round(Math.abs(ahead) / 1000)} s apart)`)
}

/** The lock is touched every few seconds while the mirror runs. */
async function findNewest(dataDir: string): Promise<{ file: string; at: number } | undefined> {
  const files = ['format', 'lock'].map((name) => join(dataDir, name))
  const found = await Promise.all(
    files.map((file) =>
      stat(file).then(
        ({ mtimeMs: at }) => ({ file, at }),
        () => undefined,
      ),
    ),
  )
  return found.filter((each) => each !== undefined).sort((a, b) => b.at - a.at)[0]
}
