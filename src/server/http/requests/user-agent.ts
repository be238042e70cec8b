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
 * True for OpenTofu 1.10 and 1.11, which unpack an archive once more to check a listed `h1:`. Earlier versions stop at
 * `zh:`. Later ones check it too, but need it for `trust_all_hashes`, which their requests do not show.
 */
export function prefersOnlyZhHashes(userAgent: string | undefined): boolean {
  return /^OpenTofu\/1\.1[01]\./.test(userAgent ?? '')
}

/** True for git, which prints the body of an error only if it is plain text. */
export function isGitUserAgent(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('git/') === true
}
