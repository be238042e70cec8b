/** Whom an OIDC token was issued to, by its verified claims. */
export type TokenHolder = {
  /** `sub`, which is unique at its issuer. */
  readonly subject: string
  /** The repository or project of a job. */
  readonly project?: string
  /** The email address or user name of a person. */
  readonly user?: string
}
