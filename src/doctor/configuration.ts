import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { hasErrorCode } from '../base/errors.ts'
import { loadConfigOfRunningMirror } from '../command-line/listen-overrides.ts'
import { findMirrorConfigFile } from '../config/config-file.ts'
import type { LoadConfigOptions } from '../config/load.ts'
import type { Config } from '../config/schema.ts'
import { listNamedFiles } from '../server/startup/file-check.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { diagnoseMountedFiles } from './mounts.ts'
import { findOwnerIfUnreadable } from './other-user.ts'

const FIX_ACCESS = 'Make that change; see docs/access.md.'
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
  const sources: string[] = []
  const read = (path: string): Promise<Buffer> => {
    sources.push(path)
    return readFile(path)
  }
  try {
    const warnings: string[] = []
    const config = await loadConfigOfRunningMirror({ ...options, read, onWarning: (text) => warnings.push(text) })
    const warn = (text: string) => report.warning(text, config.accessWarnings?.includes(text) ? FIX_ACCESS : LEAVE_IT)
    const mounts = await diagnoseMountedFiles([...sources, ...(await listNamedFiles(config))])
    return { config, findings: [report.ok(found), ...warnings.map(warn), ...mounts] }
  } catch (error) {
    if (!hasErrorCode(error, 'CONFIGURATION')) throw error
    const { problems = [error.message] } = error.fields
    const remedy =
      "Correct it as docs/configuration.md says; the mirror does not start with it, and a running one keeps its previous configuration. If this is another program's file, name yours with --config."
    // The operator may have corrected the file already, on the host.
    const mounts = await diagnoseMountedFiles(sources)
    return { config: undefined, findings: [...problems.map((line) => report.problem(line, remedy)), ...mounts] }
  }
}
