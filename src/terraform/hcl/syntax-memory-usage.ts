import { AsyncLocalStorage } from 'node:async_hooks'

/**
 * Receives the number of additional syntax nodes whenever the current work retains some in memory, in the tree of a
 * request, a fetched module or a Terragrunt unit. If the listener throws, the scan ends.
 */
export const syntaxMemoryUsageListener = new AsyncLocalStorage<(nodes: number) => void>()
