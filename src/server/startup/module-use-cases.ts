import type { CachedModules } from '../mirror/modules/cached-modules.ts'
import { ModuleArchives } from '../mirror/modules/module-archives.ts'
import { ModuleFetches } from '../mirror/modules/module-fetch.ts'
import { ModuleLists } from '../mirror/modules/module-lists.ts'
import { ModuleRecorder } from '../mirror/modules/module-recorder.ts'
import { Modules } from '../mirror/modules/modules.ts'
import type { Fleet } from './fleet.ts'
import type { KindParts } from './use-case-parts.ts'

/** `Modules`, and the parts that operators use too. */
export interface ModuleUseCases {
  readonly modules: Modules
  readonly moduleLists: ModuleLists
  readonly moduleArchives: ModuleArchives
  readonly moduleRecorder: ModuleRecorder
}

/** Creates `Modules` and its parts. */
export function createModules(
  shared: KindParts,
  cachedModules: CachedModules,
  fleet: Fleet | undefined,
): ModuleUseCases {
  const { blobs, sources, metrics, shutdown, now, log } = shared
  const { inventory, usage, clientWork, lists } = shared
  const upstreamFor = sources.modules
  const moduleLists = new ModuleLists({ ...lists, cachedModules, upstreamFor, fleet: fleet?.moduleVersions })
  const moduleRecorder = new ModuleRecorder({
    cachedModules,
    pending: inventory.pending,
    blobs,
    fleet: fleet?.modules,
    now,
    log,
  })
  const fetches = new ModuleFetches({
    cachedModules,
    lists: moduleLists,
    recorder: moduleRecorder,
    fleet: fleet?.modules,
    upstreamFor,
    observer: metrics.verification,
    shutdown,
    now,
    log,
  })
  const moduleArchives = new ModuleArchives({
    cachedModules,
    fetches,
    fleet: fleet?.modules,
    blobs,
    upstreamFor,
    freshness: lists.freshness,
    clientWork,
    now,
    log,
  })
  const modules = new Modules({ lists: moduleLists, archives: moduleArchives, usage })
  return { modules, moduleLists, moduleArchives, moduleRecorder }
}
