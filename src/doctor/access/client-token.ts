import { resolve } from 'node:path'
import { readTextFileOrProblem } from '../../base/files/text-file.ts'
import { isBearerToken, TOKEN_ENV_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import { createDoctorFindingFactory, type DoctorFinding } from '../finding.ts'

/** A static token or a JWT. */
export interface DoctorClientToken {
  /** No finding may contain it. */
  readonly value: string
  /** Where it was found: a file, `FILE:LINE` or a variable. */
  readonly source: string
  /** Clients send it as `/t/TOKEN/`. */
  readonly isInPath?: true
  /** It is stored under the name of an origin, so it may be that origin's own token. */
  readonly isUnderOrigin?: boolean
}

/** Reads the token from `--token-file`, or else from the environment. Returns a finding if it is unusable. */
export async function readDoctorClientToken(
  file: string | undefined,
  cwd: string,
  env: NodeJS.ProcessEnv,
): Promise<DoctorClientToken | DoctorFinding | undefined> {
  const source = file ?? TOKEN_ENV_VARIABLE
  const read =
    file === undefined ? { text: env[TOKEN_ENV_VARIABLE] ?? '' } : await readTextFileOrProblem(resolve(cwd, file))
  const report = createDoctorFindingFactory('token')
  // The message omits the file name, because people pass the token itself by mistake.
  if ('problem' in read)
    return report.problem(`the file of --token-file ${read.problem}`, 'Pass a file that contains the token.')
  const value = read.text.trim()
  if (isBearerToken(value)) return { value, source }
  if (value === '' && file === undefined) return undefined
  return report.problem(
    `${source} does not contain just one token`,
    'Store the token alone, without quotes or "Bearer".',
  )
}
