import type { InitRequirements } from '../../../terraform/hcl/requirement-scan.ts'
import type { TerraformOrTofu } from '../../../terraform/protocol/client-configuration.ts'
import { DEFAULT_REGISTRIES } from '../../../terraform/protocol/default-registry.ts'
import { findExactVersionInConstraint } from '../../../terraform/protocol/versions/version-constraint.ts'
import { formatModuleVersionId, formatPackageId, type ProviderReleaseId } from '../../cache/item-name.ts'
import { resolveModuleCallTarget } from './call-target.ts'
import type { ModuleToWarm, ParsedWarmRequest, PlatformSelection, ProviderToWarm } from './parsed-warm-request.ts'
import { intersectVersionConstraintsToWarm } from './requested-version.ts'
import { CallTreeProviders } from './tree-providers.ts'

/** The names of the packages and modules that a request identifies without a lookup, by a lock or an exact version. */
export function* listExactItems(request: ParsedWarmRequest): Generator<string> {
  for (const provider of request.providers) yield* nameExactPackages(provider)
  for (const lock of request.locked) yield* namePackages(lock, request.platforms)
  for (const tree of request.trees) {
    if ('module' in tree && 'wanted' in tree.module) yield* nameExactModule(tree.module)
    yield* listExactRequirements(tree.reading.requirements, tree.reading.client, request)
  }
}

function* listExactRequirements(
  requirements: InitRequirements,
  client: TerraformOrTofu,
  request: ParsedWarmRequest,
): Generator<string> {
  const { platforms, namesClients } = request
  const providers = new CallTreeProviders(client, { isRoot: true, follows: request.followModules })
  providers.add(requirements)
  for (const lock of providers.locked({ isClientCertain: namesClients })) yield* namePackages(lock, platforms)
  for (const { address, wanted } of providers.unlocked())
    yield* nameExactPackages({ address, wanted: intersectVersionConstraintsToWarm(wanted), platforms })
  for (const call of requirements.calls) {
    const target = resolveModuleCallTarget(call, DEFAULT_REGISTRIES[client])
    if ('wanted' in target) yield* nameExactModule(target)
  }
  for (const each of requirements.separate) yield* listExactRequirements(each, client, request)
}

function nameExactModule({ address, wanted }: ModuleToWarm): string[] {
  const version = findExactVersionInConstraint(wanted.constraint)
  return version === undefined ? [] : [formatModuleVersionId({ address, version })]
}

function nameExactPackages({ address, wanted, platforms }: ProviderToWarm): string[] {
  const version = findExactVersionInConstraint(wanted.constraint)
  return version === undefined ? [] : namePackages({ address, version }, platforms)
}

function namePackages({ address, version }: ProviderReleaseId, platforms: PlatformSelection): string[] {
  return platforms === 'all' ? [] : platforms.map((platform) => formatPackageId({ address, version, platform }))
}
