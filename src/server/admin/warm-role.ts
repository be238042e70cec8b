import type { PinRequest } from '../../admin-api/changes.ts'
import type { JobOwner } from '../../admin-api/jobs.ts'
import { MirrorError } from '../../base/errors.ts'
import { matchesGlob } from '../../terraform/protocol/glob.ts'
import { jobNotFoundError } from '../operations/jobs/background-job-service.ts'
import { isJobOwnedBy } from '../operations/jobs/job.ts'
import type { LimitedWarmCaller } from '../operations/warm/warm-request.ts'
import type { JobOperations } from './operations.ts'
import { type AdminOperator, describeOperatorRoleSource } from './operators.ts'

/* What the role `warm` may do in the routes that are open to it. Nothing here limits another role. */

/** The operation IDs that the role may call. Each of their routes must apply the checks of this file. */
export const WARM_ROLE_OPERATIONS: readonly string[] = [
  'warm',
  'listJobs',
  'showJob',
  'followJob',
  'cancelJob',
  'listPins',
  'showPin',
  'pin',
  'unpin',
]

export function findWarmLimits(operator: AdminOperator): LimitedWarmCaller | undefined {
  const owner = findJobOwner(operator)
  return owner && { owner, policy: operator.policy }
}

/** Undefined for a role that sees all jobs. */
export function findJobOwner({ role, name, oidc, pinClaims }: AdminOperator): JobOwner | undefined {
  if (role !== 'warm') return undefined
  if (oidc === undefined) return { token: name }
  // An issuer can give several projects the same `sub`.
  return { ...oidc, ...(pinClaims && { claims: pinClaims }) }
}

/**
 * Someone else's job fails like one that does not exist.
 * @throws MirrorError `ITEM_NOT_FOUND`
 */
export async function assertMayUseJob(
  operator: AdminOperator,
  id: string,
  jobs: Pick<JobOperations, 'get'>,
): Promise<void> {
  const owner = findJobOwner(operator)
  if (owner !== undefined && !isJobOwnedBy(await jobs.get(id), owner)) throw jobNotFoundError(id)
}

export function mayUsePinSet({ role, pins = [] }: AdminOperator, name: string): boolean {
  return role !== 'warm' || pins.some((pattern) => matchesGlob(pattern, name))
}

/** @throws MirrorError `ROLE_INSUFFICIENT`, whether or not the set exists */
export function assertMayUsePinSet(operator: AdminOperator, name: string): void {
  if (mayUsePinSet(operator, name)) return
  const { pins = [], pinProblems = [] } = operator
  const problem =
    pins.length > 0 ? `may use only the pin sets ${pins.join(', ')}, not ${name}` : `may not use the pin set ${name}`
  throw deniedError(operator, [problem, ...pinProblems].join('; '))
}

/**
 * A named item has passed no policy, and would protect and export what belongs to others.
 * @throws MirrorError `ROLE_INSUFFICIENT`, `ITEM_NOT_FOUND`
 */
export async function assertMayPin(
  operator: AdminOperator,
  request: PinRequest,
  jobs: Pick<JobOperations, 'get'>,
): Promise<void> {
  const namesItems = request.items.length > 0 || request.lockFiles.length > 0
  if (operator.role === 'warm' && namesItems)
    throw deniedError(operator, 'may pin only the results of its own jobs; use "terramirror warm --pin NAME"')
  for (const id of request.jobs) await assertMayUseJob(operator, id, jobs)
}

function deniedError(operator: AdminOperator, problem: string): MirrorError<'ROLE_INSUFFICIENT'> {
  const message = `${operator.name} ${problem} (${describeOperatorRoleSource(operator)})`
  return new MirrorError('ROLE_INSUFFICIENT', message, {})
}
