import { isMirrorError } from '../../../base/errors.ts'
import type { RemoteCall } from '../../../terraform/hcl/needs.ts'
import type { Hostname } from '../../../terraform/protocol/hostname.ts'
import { parseModuleSource, parseRegistrySource } from '../../../terraform/protocol/module-source.ts'
import { findRepositoryCall } from '../../../terraform/protocol/repository-address.ts'
import { showSource } from '../../mirror/modules/module-calls.ts'
import { notMirrored, type Refusal } from './outcomes.ts'
import type { WantedModule, WantedRepository } from './wanted-items.ts'
import { LATEST, parseWantedVersion } from './wanted-version.ts'

/**
 * Returns the module or repository that a call names, or why this mirror cannot serve it. `registry` is the default
 * host.
 */
export function findTarget(
  { source, version }: Pick<RemoteCall, 'source' | 'version'>,
  registry: Hostname,
): WantedModule | WantedRepository | Refusal {
  try {
    // Only registry modules have versions. `gitlab.com/a/b/c` is one even without.
    const mayBeGit = version === undefined && parseRegistrySource(source, registry) === undefined
    const repository = mayBeGit ? findRepository(source) : undefined
    if (repository !== undefined) return repository
    const parsed = parseModuleSource(source, registry)
    if (parsed.kind !== 'registry') {
      return notMirrored(
        `${parsed.kind === 'git' ? 'a git repository' : 'an archive at a URL'}, which clients fetch themselves`,
      )
    }
    const wanted = version === undefined ? LATEST : parseWantedVersion(version, 'module')
    return { address: parsed.address, subfolder: parsed.subfolder, wanted }
  } catch (error) {
    if (!isMirrorError(error)) throw error
    return notMirrored(error.message)
  }
}

/** The git repository that a source stands for, if it is one. */
export function findRepository(source: string): WantedRepository | undefined {
  const call = findRepositoryCall(source)
  return (
    call && {
      ...call,
      source: showSource(source),
      ...(/[?&]depth=0*[1-9]\d*(?:&|$)/.test(source) && { isShallow: true }),
    }
  )
}
