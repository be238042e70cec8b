import {
  ANY_VERSION,
  formatVersionConstraint,
  intersectConstraints,
  parseModuleVersionConstraint,
  parseVersionConstraint,
  type VersionConstraint,
} from '../../../terraform/protocol/versions/version-constraint.ts'

/** Terraform parses the constraints of providers and of modules differently. */
export type VersionConstraintSyntax = 'provider' | 'module'

/** Stands for the newest version that satisfies the constraint. */
export interface VersionConstraintToWarm {
  /** For people: `~> 5.0`, or `latest`. */
  readonly text: string
  readonly constraint: VersionConstraint
  /**
   * Whether an exact version means that very build of a module. Without this, `1.2.3+b` stands for the first listed
   * build of 1.2.3, as in a module block.
   */
  readonly literal?: 'required' | 'preferred'
}

/** The newest version that is not a pre-release. */
export const LATEST_STABLE_VERSION: VersionConstraintToWarm = { text: 'latest', constraint: ANY_VERSION }

/**
 * Parses `latest`, an exact version or a constraint.
 * @throws MirrorError `CONSTRAINT_INVALID`
 */
export function parseVersionConstraintToWarm(text: string, kind: VersionConstraintSyntax): VersionConstraintToWarm {
  if (text.trim() === LATEST_STABLE_VERSION.text) return LATEST_STABLE_VERSION
  const constraint = kind === 'provider' ? parseVersionConstraint(text) : parseModuleVersionConstraint(text)
  return { text: formatVersionConstraint(constraint), constraint }
}

/** Satisfied by versions that satisfy each of `wanted`. */
export function intersectVersionConstraintsToWarm(wanted: readonly VersionConstraintToWarm[]): VersionConstraintToWarm {
  const constraint = intersectConstraints(wanted.map((each) => each.constraint))
  return { text: formatVersionConstraint(constraint) || LATEST_STABLE_VERSION.text, constraint }
}
