import {
  ANY_VERSION,
  formatVersionConstraint,
  intersect,
  parseModuleVersionConstraint,
  parseVersionConstraint,
  type VersionConstraint,
} from '../../../terraform/protocol/versions/version-constraint.ts'

/** Terraform parses the constraints of providers and of modules differently. */
export type Versioned = 'provider' | 'module'

/** Stands for the newest version that satisfies the constraint. */
export interface WantedVersion {
  /** For people: `~> 5.0`, or `latest`. */
  readonly text: string
  readonly constraint: VersionConstraint
}

/** The newest version that is not a pre-release. */
export const LATEST: WantedVersion = { text: 'latest', constraint: ANY_VERSION }

/** Parses `latest`, an exact version or a constraint. @throws MirrorError `CONSTRAINT_INVALID` */
export function parseWantedVersion(text: string, kind: Versioned): WantedVersion {
  if (text.trim() === LATEST.text) return LATEST
  const constraint = kind === 'provider' ? parseVersionConstraint(text) : parseModuleVersionConstraint(text)
  return { text: formatVersionConstraint(constraint), constraint }
}

/** Satisfied by versions that satisfy each of `wanted`. */
export function wantedByAll(wanted: readonly WantedVersion[]): WantedVersion {
  const constraint = wanted.reduce((all, each) => intersect(all, each.constraint), ANY_VERSION)
  return { text: formatVersionConstraint(constraint) || LATEST.text, constraint }
}
