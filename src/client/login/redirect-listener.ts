import { once } from 'node:events'
import { createServer } from 'node:http'
import { CommandError } from '../../command-line/command-error.ts'

const WAIT_MINUTES = 10

/** Where the provider sends the browser after the user has signed in. */
export interface Redirect extends Disposable {
  /** The same form as `terraform login` uses, so that one registration at the provider serves both. */
  readonly uri: string
  /** The URL of the request that has this `state`. Other requests are turned away. Rejects after ten minutes. */
  receive(state: string): Promise<URL>
}

/** Listens on the first free port of a range. @throws CommandError if there is none */
export async function listenForRedirect([first, last]: readonly [number, number]): Promise<Redirect> {
  const server = createServer()
  for (let port = first; port <= last; port++) {
    const listening = once(server.listen(port, '127.0.0.1'), 'listening')
    if (!(await listening.catch(() => undefined))) continue
    const uri = `http://localhost:${port}/login`
    const receive = (state: string) =>
      new Promise<URL>((resolve, reject) => {
        const late = new Error(`the sign-in was not completed within ${WAIT_MINUTES} minutes`)
        setTimeout(reject, WAIT_MINUTES * 60_000, late).unref()
        server.on('request', (request, response) => {
          const url = new URL(uri)
          url.search = URL.parse(request.url ?? '', uri)?.search ?? ''
          const isOurs = url.searchParams.get('state') === state
          response.writeHead(isOurs ? 200 : 404, { 'content-type': 'text/plain; charset=utf-8', connection: 'close' })
          if (!isOurs) return void response.end('This request does not belong to the running "terramirror login".\n')
          response.once('close', () => resolve(url)).end('You can close this tab. The terminal shows the result.\n')
        })
      })
    return { uri, receive, [Symbol.dispose]: () => server.close().closeAllConnections() }
  }
  const message = `the ports ${first} to ${last} of this machine are in use; close another running login, or use --no-browser`
  throw new CommandError(message)
}
