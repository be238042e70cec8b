import type { IncomingMessage, RequestListener } from 'node:http'
import type { Hono } from 'hono'
import type { Log } from '../../base/log.ts'
import type { AdminEnv } from '../admin/admin-env.ts'
import { accountForAdmin } from '../admin/admin-request-listener.ts'
import { createRequestListener, findHostileTarget, type RequestListenerParts } from '../http/request-listener.ts'
import type { ConsoleParts } from '../ui/console/console-app.ts'

/**
 * Serves the console beside the admin API. They are separate apps, so a session never opens the API. The console's code loads
 * with its first request.
 */
export function withConsole(
  api: RequestListener,
  parts: ConsoleParts & Pick<RequestListenerParts, 'proxies'> & { readonly log: Log; readonly ready: Promise<void> },
): RequestListener {
  let app: Promise<Pick<Hono<AdminEnv>, 'fetch'>> | undefined
  const fetch: Hono<AdminEnv>['fetch'] = async (...request) => {
    await parts.ready
    app ??= import('../ui/console/console-app.ts').then(({ createConsoleApp }) => createConsoleApp(parts))
    return (await app).fetch(...request)
  }
  const findRefusal = ({ url = '' }: IncomingMessage) => findHostileTarget(url)
  const pages = createRequestListener<AdminEnv>(
    { fetch },
    { account: accountForAdmin(parts), proxies: parts.proxies, findRefusal },
  )
  return (incoming, outgoing) => (isForConsole(incoming) ? pages : api)(incoming, outgoing)
}

function isForConsole({ url = '', method, headers }: IncomingMessage): boolean {
  if (url === '/') return method === 'GET' && headers.accept?.includes('text/html') === true
  return /^\/console(?:\/(?:[a-z-]+\/?)?)?(?:\?|$)/.test(url)
}
