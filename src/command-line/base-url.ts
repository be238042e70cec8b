import { isNetworkMirrorUrl } from '../terraform/protocol/client-configuration.ts'
import { cliUsageError } from './command-error.ts'

/**
 * Parses `--base-url`, or another `flag` with the URL at which clients reach a mirror. The result ends with `/`. Error
 * messages omit the value, which may contain a password.
 * @throws CommandError (usage)
 */
export function parseBaseUrl(text: string, flag = '--base-url'): URL {
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw cliUsageError(`${flag}: expected an absolute URL such as https://mirror.example.com/`)
  }
  if (!/^[\w.:[\]-]+$/.test(url.host)) throw cliUsageError(`${flag}: its host is not a valid name or address`)
  if (url.search !== '' || url.hash !== '') {
    throw cliUsageError(`${flag}: it has a query or a fragment, which clients drop`)
  }
  if (!url.pathname.endsWith('/')) url.pathname += '/'
  if (isNetworkMirrorUrl(url.href)) {
    throw cliUsageError(
      `${flag}: it ends with providers/, which is appended automatically; give the address of the mirror itself`,
    )
  }
  return url
}
