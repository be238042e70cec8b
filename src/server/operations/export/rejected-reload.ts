import { MirrorError } from '../../../base/errors.ts'

/** It does not suggest `--no-strict`, because that file would lack the ban that the operator has just added. */
const FAILURE = 'nothing was exported, because a new ban could be missing. Correct the configuration, and export again'

export interface RejectedReloadParts {
  /** True if the last reload has failed. */
  readonly isConfigRejected: () => boolean
  /** Undefined outside a fleet. */
  readonly replica: string | undefined
}

/** Why the bans of an export may be outdated. Undefined unless the last reload was rejected. */
export function describeRejectedReload({ isConfigRejected, replica }: RejectedReloadParts): string | undefined {
  if (!isConfigRejected()) return undefined
  const problem = 'has rejected the last change to its configuration, so it still has the bans from before'
  if (replica === undefined) return `the mirror ${problem}; "terramirror stats" says why`
  // Each replica reads its own configuration, so another command may reach one that has no error to show.
  return `the replica ${replica} ${problem}; its log says why`
}

export function createRejectedReloadFailure(problem: string): MirrorError<'EXPORT_INCOMPLETE'> {
  return new MirrorError('EXPORT_INCOMPLETE', FAILURE, { problems: [problem] })
}
