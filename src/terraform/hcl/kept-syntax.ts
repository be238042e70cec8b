import { AsyncLocalStorage } from 'node:async_hooks'

/**
 * Told of the syntax nodes that stay in memory for the work that it runs, whichever tree keeps them: that of a request, of a
 * fetched module, or of a Terragrunt unit. What it throws ends the reading.
 */
export const keptSyntax = new AsyncLocalStorage<(nodes: number) => void>()
