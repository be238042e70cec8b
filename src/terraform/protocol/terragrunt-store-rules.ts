import { TERRAGRUNT_FALLBACK_GLOB } from './git-rules.ts'

/*
 * Terragrunt resolves a branch or tag with `ls-remote`, in a directory that our git rules do not cover. If the git
 * host is unreachable, it looks the name up in its content store, and fetches `refs/*` only if the name is missing. A
 * stored ref would therefore never move again.
 *
 * These settings make that fetch fail at its first ref. The store keeps the commits, and Terragrunt resolves the name
 * in a temporary clone. A hook file cannot do this: it needs an absolute path on a volume that allows execution, and
 * a user's `core.hooksPath` would replace it.
 */

const REASON = 'This is expected. Terramirror keeps refs out of this store, because Terragrunt would never update them'

/** The file of `TERRAGRUNT_STORE_GIT_FILES` that includes the others. */
export const TERRAGRUNT_STORE_MAIN_FILE = 'terragrunt-rules'

/** Git configuration files by name, each after those that it includes. They must share a directory. */
export const TERRAGRUNT_STORE_GIT_FILES: Readonly<Record<string, string>> = {
  'terragrunt-no-refs': `# Git reads this only when it locks a ref, and then fails because it is not a number.
[core]
	filesRefLockTimeout = "${REASON}"
# The same for git 2.54 and later, whose reftable format ignores that setting.
[hook "terramirror"]
	event = reference-transaction
	command = "reject() { read -r update || return 0; echo '${REASON}' >&2; return 1; }; reject"
# Without refs, each fetch receives the whole history. Unlike packs, loose objects are stored only once.
[fetch]
	unpackLimit = 1g
`,
  'terragrunt-store': `# "git init" must be able to write HEAD.
[includeIf "onbranch:**"]
	path = terragrunt-no-refs
`,
  'terragrunt-clone': `# Like the store, the clone must get the commits that are only in pull requests.
[remote "origin"]
	fetch = +refs/*:refs/all/*
`,
  [TERRAGRUNT_STORE_MAIN_FILE]: `[includeIf "gitdir:**/store/git/${'[0-9a-f]'.repeat(16)}/repo"]
	path = terragrunt-store
[includeIf "gitdir:**/${TERRAGRUNT_FALLBACK_GLOB}"]
	path = terragrunt-clone
`,
}
