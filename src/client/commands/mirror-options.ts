import type { Command } from 'commander'
import { redactUrl } from '../../base/redaction.ts'
import { parseBaseUrl } from '../../command-line/base-url.ts'
import { withWaitNotice } from '../../command-line/terminal/output.ts'
import { TOKEN_ENV_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import { connectToMirror } from '../connect-to-mirror.ts'
import type { WarningCallback } from '../credentials.ts'
import { ExecSession, type ExecSessionSettings } from '../exec/session.ts'
import { findDefaultMirrorUrl, readLastLoginMirrorUrl } from '../login/default-mirror.ts'
import type { ConnectedMirror } from '../mirror-connection.ts'
import { addCaTrustOptions, addOptionWithEnvFallback } from './connection-options.ts'

export interface MirrorConnectionFlags {
  readonly mirror?: string
  readonly local?: boolean
  readonly caFile?: string
  readonly caFingerprint?: string
  readonly tokenFile?: string
  readonly audience?: string
}

/** Adds the options by which a command on a client's machine finds its mirror, trusts it and signs in. */
export function addMirrorConnectionFlags(
  command: Command,
  tokenFileHelp = 'a file with the token, instead of TERRAMIRROR_TOKEN',
): Command {
  const add = (flags: string, description: string, variable: string): void => {
    addOptionWithEnvFallback(command, flags, description, variable)
  }
  const defaultUrl = findDefaultMirrorUrl()
  add(
    '--mirror <url>',
    `a team's mirror; default: ${defaultUrl ? redactUrl(defaultUrl) : 'that of "login", else the built-in one'}`,
    'TERRAMIRROR_URL',
  )
  command.option('--local', "use the built-in mirror instead of a team's")
  addCaTrustOptions(command)
  add('--token-file <file>', tokenFileHelp, 'TERRAMIRROR_TOKEN_FILE')
  add(
    '--audience <text>',
    "for the OIDC token of a GitHub Actions job; default: the mirror's URL",
    'TERRAMIRROR_AUDIENCE',
  )
  return command
}

/** The mirror that a command would use. `source` says what named it, for messages. */
export type MirrorChoice =
  | { readonly kind: 'builtIn'; readonly isImplied: boolean }
  | { readonly kind: 'session'; readonly source: string; readonly session: ExecSession }
  | {
      readonly kind: 'team'
      readonly source: string
      readonly url: URL
      readonly isDefault: boolean
      readonly options: Omit<MirrorConnectionFlags, 'mirror' | 'local'>
    }

type NamedMirror = ConnectedMirror & Pick<ExecSessionSettings, 'name' | 'baseUrl' | 'isImplied'>

/**
 * Chooses the mirror that the options name. Inside an `exec`, that is the mirror of the `exec`, unless a flag names
 * another. The fallback is the default mirror, and then the built-in one. Sends no requests.
 * @throws CommandError for a usage error
 */
export async function chooseMirror(command: Command): Promise<MirrorChoice> {
  const { mirror: named, local, ...options } = command.opts<MirrorConnectionFlags>()
  const mirror = named ?? findDefaultMirrorUrl()
  const isFlag = command.getOptionValueSource('mirror') === 'cli'
  const session = local ? undefined : await ExecSession.find()
  if (session !== undefined) {
    // The `exec` has removed its token from the environment, so only it can sign in to its mirror.
    const hasToken = !!(options.tokenFile || process.env[TOKEN_ENV_VARIABLE])
    if (!isFlag || (named && !hasToken && parseBaseUrl(named, '--mirror').href === session.settings.baseUrl))
      return { kind: 'session', source: 'the enclosing exec', session }
  }
  if (local || !mirror) return { kind: 'builtIn', isImplied: !local }
  const option = isFlag ? '--mirror' : 'TERRAMIRROR_URL'
  const source = named ? option : describeDefaultMirrorSource()
  return { kind: 'team', source, url: parseBaseUrl(mirror, option), isDefault: !named, options }
}

function describeDefaultMirrorSource(): string {
  return readLastLoginMirrorUrl() ? 'your last login' : 'the installation of this command'
}

/**
 * Opens the result of `chooseMirror`.
 * @throws CommandError for a usage error; the same errors as `openMirror`
 */
export async function connectToMirrorForCommand(command: Command): Promise<NamedMirror> {
  return await connectToChosenMirror(await chooseMirror(command))
}

/**
 * `name` is for messages.
 * @throws the same errors as `openMirror`
 */
export async function connectToChosenMirror(choice: MirrorChoice, warn?: WarningCallback): Promise<NamedMirror> {
  if (choice.kind === 'session') {
    const { name, baseUrl, isImplied } = choice.session.settings
    return { ...(await choice.session.openMirror()), name, baseUrl, isImplied }
  }
  if (choice.kind === 'builtIn') {
    const opened = await withWaitNotice(
      'Waiting for the built-in mirror to start…',
      connectToMirror({ url: undefined }),
    )
    return { ...opened, name: 'the built-in mirror', isImplied: choice.isImplied }
  }
  const { url, options, isDefault } = choice
  const opening = connectToMirror({ ...options, url }, warn)
  const opened = await (isDefault
    ? withDefaultMirrorHint(opening, '--local uses the built-in mirror instead.')
    : opening)
  return { ...opened, name: url.host, baseUrl: url.href }
}

/** If `work` with the default mirror fails, adds to the message where that default came from, and `remedy`. */
export function withDefaultMirrorHint<T>(work: Promise<T>, remedy: string): Promise<T> {
  return work.catch((error: Error) => {
    const reason = readLastLoginMirrorUrl()
      ? 'you logged in to it, until "terramirror logout"'
      : 'it installed this command'
    error.message += `\nThis mirror is the default because ${reason}. ${remedy}`
    throw error
  })
}
