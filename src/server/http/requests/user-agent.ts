/**
 * Detects the client program from its `User-Agent`. Anyone can forge that header, so it may only choose between
 * responses that are correct for every client.
 */

/** True for OpenTofu, which retries archive requests after any 5xx, and then shows no status. */
export function isOpenTofuUserAgent(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('OpenTofu/') === true
}

/** True for Terraform and OpenTofu themselves, which resolve relative URLs; many other tools do not. */
export function isTerraformOrOpenTofuUserAgent(userAgent: string | undefined): boolean {
  return isOpenTofuUserAgent(userAgent) || /^(?:HashiCorp )?Terraform\//.test(userAgent ?? '')
}

/** True for Terraform 0.13, which accepts no other hashes than `h1:`. */
export function userAgentAcceptsOnlyH1Hashes(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('Terraform/0.13.') === true
}

/**
 * Where `VERSION.json` lists `h1:` hashes. From 1.10 on, OpenTofu checks and locks every hash of its platform, so an
 * `h1:` there makes it unpack once more, and makes its lock file depend on what is cached. From 1.12 on, it may have
 * `trust_all_hashes`, which reads every entry. Its requests do not show that setting.
 */
export function chooseH1Placement(userAgent: string | undefined): 'platform' | 'nowhere' | 'extra-entry' {
  const [, major, minor] = /^OpenTofu\/(\d+)\.(\d+)\./.exec(userAgent ?? '') ?? []
  if (Number(major) > 1 || Number(minor) >= 12) return 'extra-entry'
  return Number(minor) >= 10 ? 'nowhere' : 'platform'
}

/** True for Go's default, which Terragrunt's provider cache sends. It resolves links against the wrong base. */
export function isGoUserAgent(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('Go-http-client/') === true
}

/** True for Trivy, which waits 5 seconds for a module's versions or location, and then skips the module. */
export function isTrivyUserAgent(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('trivy/') === true
}

/** True for `exec`'s own requests and for other mirrors, which fetch on behalf of a client. */
export function isTerramirrorUserAgent(userAgent: string | undefined): boolean {
  return /^terramirror\b/i.test(userAgent ?? '')
}

/** True for git, which prints the body of an error only if it is plain text. */
export function isGitUserAgent(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('git/') === true
}
