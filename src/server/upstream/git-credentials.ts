export interface GitCredentials {
  /** Sent as a password, or as a bearer token if the host rejects that. */
  readonly token?: string
  /** `user:password`. */
  readonly basic?: string
  readonly sshKeyFile?: string
  readonly knownHostsFile?: string
  /** PEM. */
  readonly ca?: string
}
