import type { Command } from 'commander'
import { tryOrUndefined } from '../../base/errors.ts'
import { parseBaseUrl } from '../../command-line/base-url.ts'
import { cliUsageError } from '../../command-line/command-error.ts'
import { print, printNotice } from '../../command-line/terminal/output.ts'
import { TOKEN_ENV_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import { findDefaultMirrorUrl } from '../login/default-mirror.ts'
import { logIn, logOut } from '../login/login.ts'
import type { MirrorCaCliOptions } from '../mirror-trust.ts'
import { findTerraformCredentials } from '../terraform-credentials.ts'
import { addCaTrustOptions } from './connection-options.ts'

const URL_HELP =
  "the mirror's base URL or host name; default: TERRAMIRROR_URL, your last login, or the mirror that installed this command"

const HELP = `
Examples:
  terramirror login https://mirror.example.com/
  terramirror login mirror.example.com:8443 --ca-file ca.pem --no-browser

Until "logout", this mirror is the default of "exec", "lock", "install" and "client-config". They use this login and
this CA, and renew the token.
`

export function defineLoginCommand(command: Command): void {
  addCaTrustOptions(command)
    .argument('[url]', URL_HELP)
    .option('--no-browser', 'sign in on another device, with a code')
    .addHelpText('after', HELP)
    .action(async (text: string | undefined, options: MirrorCaCliOptions & { browser: boolean }) => {
      const url = readUrl(text)
      const { user, identity, file, refreshToken, expiresAt } = await logIn(url, { ...options, notify: printNotice })
      await print(`Logged in to ${url} as ${user}. The login is stored in ${file}.`)
      await print(`Your account matches the identity ${identity}, which decides what you can use.`)
      await print('This mirror is now your default. Next: terramirror exec -- terraform init')
      if (refreshToken === undefined) {
        printNotice(
          `The provider issued no refresh token, so this login ends at ${new Date(expiresAt).toLocaleString()}.`,
        )
      }
      const variables = ['TERRAMIRROR_TOKEN_FILE', TOKEN_ENV_VARIABLE]
      if (tryOrUndefined(() => readUrl().href) !== url.href) variables.push('TERRAMIRROR_URL')
      for (const name of variables) {
        if (process.env[name]) printNotice(`${name} is set, and takes precedence over this login.`)
      }
    })
}

export function defineLogoutCommand(command: Command): void {
  command.argument('[url]', URL_HELP).action(async (text: string | undefined) => {
    const url = readUrl(text)
    await print((await logOut(url, printNotice)) ? `Logged out of ${url}.` : `You are not logged in to ${url}.`)
    const remaining = await findTerraformCredentials(url).catch(() => undefined)
    if (remaining === undefined) return
    printNotice(
      `Commands can still use ${remaining.source}. To remove those of "terraform login", run: terraform logout ${url.host}`,
    )
  })
}

/** Also takes a host name, as `terraform login` does. */
function readUrl(text = process.env.TERRAMIRROR_URL || findDefaultMirrorUrl()): URL {
  if (!text) throw cliUsageError("name the mirror's URL, such as https://mirror.example.com/, or set TERRAMIRROR_URL")
  const url = parseBaseUrl(text.includes('://') ? text : `https://${text}`, 'URL')
  if (url.username + url.password !== '') throw cliUsageError('URL: leave out the user and password')
  return url
}
