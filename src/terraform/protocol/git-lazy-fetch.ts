import { INSTALLED_MODULE_CHECKOUT_GLOBS } from './git-rules.ts'

/*
 * Terragrunt's content store looks for a commit by fetching all refs, and the mirror lists no pull requests. Terragrunt
 * then falls back to a clone and a checkout. If that clone's remote is a promisor, as in a partial clone, the checkout
 * requests the missing commit by its id. Only the mirror may get that request, because it applies `commitsById`.
 */

export const GIT_PROMISOR_SETTING = 'remote.origin.promisor'

/** The git directories of those clones, as keys for `includeIf`. Terraform's own clones get no such setting. */
export const TERRAGRUNT_CHECKOUT_INCLUDE_KEYS = INSTALLED_MODULE_CHECKOUT_GLOBS.filter(
  (tree) => !tree.startsWith('.terraform'),
).map((tree) => `includeIf.gitdir:**/${tree}/.git.path`)
