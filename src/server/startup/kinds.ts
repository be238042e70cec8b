import type { Kinds } from '../operations/kinds/kind.ts'
import { createModuleKind, type ModuleKindParts } from '../operations/kinds/module/module-kind.ts'
import { createProviderKind, type ProviderKindParts } from '../operations/kinds/provider/provider-kind.ts'
import { openPackedModule } from '../upstream/module-source/packed-module.ts'
import type { ModuleUseCases } from './module-use-cases.ts'
import { moduleLimits } from './origin-upstreams.ts'
import type { ProviderUseCases } from './provider-use-cases.ts'
import type { KindParts } from './use-case-parts.ts'

type Parts = KindParts &
  Pick<ProviderKindParts, 'cachedProviders' | 'hashes'> &
  Pick<ModuleKindParts, 'cachedModules' | 'calls'>

/** Fills the table of kinds. */
export function createKinds(parts: Parts, providers: ProviderUseCases, modules: ModuleUseCases): Kinds {
  const { config, sources, workspaces } = parts
  return {
    provider: createProviderKind({
      ...parts,
      ...providers,
      upstreamFor: sources.providers,
      maxArchiveBytes: () => config.archives.maxArchiveSize,
    }),
    module: createModuleKind({
      ...parts,
      ...modules,
      upstreamFor: sources.modules,
      openPackedModule: (packed, signal) =>
        openPackedModule(packed, { workspaces, limits: moduleLimits(config) }, signal),
    }),
  }
}
