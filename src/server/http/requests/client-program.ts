/*
 * Which program a request comes from, by its `User-Agent`. Only responses that are right for every client may depend on it:
 * anyone can send any.
 */

/** True for OpenTofu, which repeats archive requests after any 5xx, and then shows no status. */
export function isOpenTofu(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('OpenTofu/') === true
}

/** True for Terraform and OpenTofu themselves, which resolve relative URLs; many other tools do not. */
export function isTerraformOrOpenTofu(userAgent: string | undefined): boolean {
  return isOpenTofu(userAgent) || /^(?:HashiCorp )?Terraform\//.test(userAgent ?? '')
}

/** True for Terraform 0.13, which accepts no other hashes than `h1:`. */
export function acceptsOnlyH1(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('Terraform/0.13.') === true
}

/** True for git, which prints the body of an error only if it is plain text. */
export function isGit(userAgent: string | undefined): boolean {
  return userAgent?.startsWith('git/') === true
}
