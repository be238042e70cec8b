const MAX_LINK_NAME_BYTES = 100

/** Whom an OIDC token was issued to, by its verified claims. */
export type OidcTokenHolder = {
  /** `sub`, which is unique at its issuer. */
  readonly subject: string
  /** The repository or project of a job. */
  readonly project?: string
  /** The email address or user name of a person. */
  readonly user?: string
}

/** The name by which operators know the holder of a token. */
export function getOidcTokenHolderName({ project, user, subject }: Partial<OidcTokenHolder>): string {
  return project ?? user ?? subject ?? ''
}

/** A signed link leaves out a long name, so that its file name fits in a file system. */
export function canLinkNameHolder(name: string): boolean {
  return Buffer.byteLength(name) <= MAX_LINK_NAME_BYTES
}
