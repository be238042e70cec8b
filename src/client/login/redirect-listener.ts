import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { CommandError } from '../../command-line/command-error.ts'

const WAIT_MINUTES = 10

/** Where the provider sends the browser after the user has signed in. */
export interface LoginRedirectListener extends Disposable {
  /** The same form as `terraform login` uses, so that one registration at the provider serves both. */
  readonly uri: string
  /** The URL of the request that has this `state`. Other requests are turned away. Rejects after ten minutes. */
  receive(state: string): Promise<URL>
}

/**
 * Listens on the first free port of a range.
 * @throws CommandError if there is none
 */
export async function listenForLoginRedirect([first, last]: readonly [number, number]): Promise<LoginRedirectListener> {
  for (let port = first; port <= last; port++) {
    // A browser may resolve `localhost` to either address, so no other program may have one of them.
    const [ipv4, ipv6] = [createServer(), createServer()]
    const close = (): void => {
      for (const server of [ipv4, ipv6]) server.close().closeAllConnections()
    }
    const isOurs = !(await listen(ipv4, port, '127.0.0.1')) && (await listen(ipv6, port, '::1')) !== 'EADDRINUSE'
    const uri = `http://localhost:${port}/login`
    if (isOurs) return { uri, receive: (state) => receive([ipv4, ipv6], uri, state), [Symbol.dispose]: close }
    close()
  }
  const message = `the ports ${first} to ${last} of this machine are in use; close another running login, or use --no-browser`
  throw new CommandError(message)
}

/** Resolves to the error code if that fails, as it does for `::1` on a machine without IPv6. */
function listen(server: Server, port: number, address: string): Promise<string | undefined> {
  return once(server.listen(port, address), 'listening').then(() => undefined, getErrnoCode)
}

function receive(servers: readonly Server[], uri: string, state: string): Promise<URL> {
  return new Promise((resolve, reject) => {
    const late = new Error(`the sign-in was not completed within ${WAIT_MINUTES} minutes`)
    setTimeout(reject, WAIT_MINUTES * 60_000, late).unref()
    for (const server of servers) {
      server.removeAllListeners('request').on('request', (request, response) => {
        const url = new URL(uri)
        url.search = URL.parse(request.url ?? '', uri)?.search ?? ''
        const isOurs = url.searchParams.get('state') === state
        response.writeHead(isOurs ? 200 : 404, { 'content-type': 'text/plain; charset=utf-8', connection: 'close' })
        if (!isOurs) return void response.end('This request does not belong to the running "terramirror login".\n')
        response.once('close', () => resolve(url)).end('You can close this tab. The terminal shows the result.\n')
      })
    }
  })
}
