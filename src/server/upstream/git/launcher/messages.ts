/** All environment variables of a process. It inherits none of ours. */
export type GitEnvironment = Readonly<Record<string, string>>

export interface GitCwdAndEnv {
  readonly cwd: string
  readonly env: GitEnvironment
}

export interface GitExitStatus {
  /** Null if a signal ended it. */
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** The end of what it wrote to standard error. */
  readonly stderr: string
}

/** What the server requests from the launcher for one git. `write` and `end` are for its standard input. */
export type GitLauncherRequest =
  | ({ readonly kind: 'start'; readonly args: readonly string[] } & GitCwdAndEnv)
  | { readonly kind: 'write'; readonly bytes: Uint8Array | string }
  | { readonly kind: 'end' }

/**
 * What the launcher reports of one git. `output` brings the socket of its standard output. Node.js drops that report
 * if the server has no free file descriptor, so `started` follows on its own.
 */
export type GitLauncherEvent =
  | { readonly kind: 'output' }
  | { readonly kind: 'started'; readonly pid: number }
  | ({ readonly kind: 'exited' } & GitExitStatus)
  | { readonly kind: 'failed'; readonly reason: string }

/** A message with the id of the git run that it concerns. */
export type GitLauncherEnvelope<Message> = Message & { readonly id: number }
