import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { isMirrorError } from '../base/errors.ts'
import { findMirrorConfigFile } from '../config/config-file.ts'
import { type LoadConfigOptions, loadConfig } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { findOwnerIfUnreadable } from './other-user.ts'

const FIX_ACCESS = 'Make that change, then set "strictAccess: true"; see docs/access.md.'
const LEAVE_IT = 'If this is intended, no action is needed.'

/**
 * Loads the configuration as the mirror would, with a finding for each problem. `config` is undefined if that fails.
 */
export async function loadConfigWithDoctorFindings(
  options: LoadConfigOptions,
): Promise<{ readonly config: Config | undefined; readonly findings: readonly DoctorFinding[] }> {
  const report = createDoctorFindingFactory('configuration')
  const name = options.file ?? findMirrorConfigFile(options.cwd)
  const exists = options.file !== undefined || existsSync(resolve(options.cwd, name))
  const found = exists
    ? `${name} is valid`
    : 'there is no config.yaml here, so only --set and environment variables override the defaults'
  const user = await findOwnerIfUnreadable(resolve(options.cwd, name))
  if (user !== undefined) {
    const fault = `${name} cannot be read by this user, so nothing can be examined`
    return { config: undefined, findings: [report.problem(fault, `Run as ${user}.`)] }
  }
  try {
    const warnings: string[] = []
    const config = await loadConfig({ ...options, onWarning: (text) => warnings.push(text) })
    const warn = (text: string) => report.warning(text, config.accessWarnings?.includes(text) ? FIX_ACCESS : LEAVE_IT)
    return { config, findings: [report.ok(found), ...warnings.map(warn)] }
  } catch (error) {
    if (!isMirrorError(error) || !error.is('CONFIGURATION')) throw error
    const { problems = [error.message] } = error.fields
    const remedy =
      "Correct it as docs/configuration.md says; the mirror does not start with it, and a running one keeps its previous configuration. If this is another program's file, name yours with --config."
    return { config: undefined, findings: problems.map((line) => report.problem(line, remedy)) }
  }
}
