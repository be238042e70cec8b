import type { LazyCommand } from '../../command-line/lazy-commands.ts'

/** The commands that call the admin API. */
export const OPERATOR_COMMANDS: readonly LazyCommand[] = [
  {
    name: 'warm',
    description: 'fetch providers and modules before clients request them',
    load: async () => (await import('./warm.ts')).defineWarmCommand,
  },
  {
    name: 'list',
    description: 'list what is cached or published',
    load: async () => (await import('./list.ts')).defineListCommand,
  },
  {
    name: 'show',
    description: 'show the details of a cached provider or module',
    load: async () => (await import('./show.ts')).defineShowCommand,
  },
  {
    name: 'purge',
    description: 'remove an item, or everything that is unpinned, from the cache',
    load: async () => (await import('./purge.ts')).definePurgeCommand,
  },
  {
    name: 'refresh',
    description: 'check the origin for changes now',
    load: async () => (await import('./refresh.ts')).defineRefreshCommand,
  },
  {
    name: 'pin',
    description: 'protect providers and modules from eviction and purge',
    load: async () => (await import('./pin.ts')).definePinCommand,
  },
  {
    name: 'verify',
    description: 'verify the hashes of cached files, and repair damaged files',
    load: async () => (await import('./verify.ts')).defineVerifyCommand,
  },
  {
    name: 'export',
    description: 'export cached items to a file, for an air-gapped mirror',
    load: async () => (await import('./export.ts')).defineExportCommand,
  },
  {
    name: 'import',
    description: "import another mirror's export",
    load: async () => (await import('./import.ts')).defineImportCommand,
  },
  {
    name: 'publish',
    description: 'upload a version of an in-house provider or module',
    load: async () => (await import('./publish.ts')).definePublishCommand,
  },
  {
    name: 'unpublish',
    description: 'delete a version of an in-house provider or module',
    load: async () => (await import('./unpublish.ts')).defineUnpublishCommand,
  },
  {
    name: 'explain',
    description: 'explain why clients see a version, or do not',
    load: async () => (await import('./explain.ts')).defineExplainCommand,
  },
  {
    name: 'policy',
    description: 'show which items in use a policy hides, or would hide',
    load: async () => (await import('./policy.ts')).definePolicyCommand,
  },
  {
    name: 'usage',
    description: 'show which callers fetched which versions',
    load: async () => (await import('./usage.ts')).defineUsageCommand,
  },
  {
    name: 'audit',
    description: 'show who changed or exported what',
    load: async () => (await import('./audit.ts')).defineAuditCommand,
  },
  {
    name: 'wanted',
    description: 'list what callers needed and the mirror lacks',
    load: async () => (await import('./wanted.ts')).defineWantedCommand,
  },
  {
    name: 'jobs',
    description: 'list, show, watch and cancel background jobs',
    load: async () => (await import('./jobs.ts')).defineJobsCommand,
  },
  {
    name: 'stats',
    description: 'show how much the mirror has saved, and how full it is',
    load: async () => (await import('./stats.ts')).defineStatsCommand,
  },
  {
    name: 'origins',
    description: 'show the health of registries, git hosts and other origins',
    load: async () => (await import('./origins.ts')).defineOriginsCommand,
  },
]
