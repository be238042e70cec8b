import { isMirrorError } from '../../../base/errors.ts'
import { redactUnknownSource } from '../../../base/redaction.ts'
import type { RemoteModuleCall } from '../../../terraform/hcl/requirement-scan.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { parseModuleSource, parseRegistrySource } from '../../../terraform/protocol/module-source.ts'
import { parseRepositoryModuleCall } from '../../../terraform/protocol/repository-address.ts'
import { parseModuleVersion } from '../../../terraform/protocol/versions/version.ts'
import { createNotMirroredFailure, type JobItemFailure, toJobItemFailure } from './outcomes.ts'
import type { ModuleToWarm, RepositoryToWarm } from './parsed-warm-request.ts'
import { LATEST_STABLE_VERSION, parseVersionConstraintToWarm } from './requested-version.ts'

const NOT_A_LITERAL: JobItemFailure = {
  outcome: 'failed',
  reason: 'Terragrunt needs one exact version after ?version=, with %2B for a plus sign',
  code: 'CONSTRAINT_INVALID',
}

/**
 * Returns the module or repository that a call names, or why this mirror cannot serve it. `registry` is the default
 * host.
 */
export function resolveModuleCallTarget(
  { source, version, isVersionLiteral }: Pick<RemoteModuleCall, 'source' | 'version' | 'isVersionLiteral'>,
  registry: Hostname,
): ModuleToWarm | RepositoryToWarm | JobItemFailure {
  try {
    // Only registry modules have versions. `gitlab.com/a/b/c` is one even without.
    const mayBeGit = parseRegistrySource(source, registry) === undefined
    if (mayBeGit && version !== undefined)
      return createInvalidSourceFailure('only a registry module can have a version')
    const repository = mayBeGit ? parseRepositoryToWarm(source) : undefined
    if (repository !== undefined) return repository
    const parsed = parseModuleSource(source, registry)
    if (parsed.kind !== 'registry') {
      return createNotMirroredFailure(
        `${parsed.kind === 'git' ? 'a git repository' : 'an archive at a URL'}, which clients fetch themselves`,
      )
    }
    const module = { address: parsed.address, subfolder: parsed.subfolder }
    if (version === undefined) return { ...module, wanted: LATEST_STABLE_VERSION }
    if (!isVersionLiteral) return { ...module, wanted: parseVersionConstraintToWarm(version, 'module') }
    if (parseModuleVersion(version) === undefined) return NOT_A_LITERAL
    return { ...module, wanted: { ...parseVersionConstraintToWarm(version, 'module'), literal: 'required' } }
  } catch (error) {
    if (!isMirrorError(error)) throw error
    if (error.is('CONSTRAINT_INVALID')) return toJobItemFailure(error)
    const isMalformed = error.is('MODULE_SOURCE_REFUSED') && error.fields.isMalformed
    return isMalformed ? createInvalidSourceFailure(error.message) : createNotMirroredFailure(error.message)
  }
}

function createInvalidSourceFailure(reason: string): JobItemFailure {
  return { outcome: 'failed', reason, code: 'INVALID_ADDRESS' }
}

/** The git repository that a source stands for, if it is one. */
export function parseRepositoryToWarm(source: string): RepositoryToWarm | undefined {
  const call = parseRepositoryModuleCall(source)
  return (
    call && {
      ...call,
      source: redactUnknownSource(source),
      ...(/[?&]depth=0*[1-9]\d*(?:&|$)/.test(source) && { isShallow: true }),
    }
  )
}
