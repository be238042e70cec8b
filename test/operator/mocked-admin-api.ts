import { syncBuiltinESMExports } from 'node:module'
import { http } from 'msw'
import { setupServer } from 'msw/node'
import { STUB_ADMIN_TOKEN, StubAdminRoutes } from './stub-admin-routes.ts'

/** The admin API for commands that run in this process. Requests are intercepted before they reach a socket. */
export class MockedAdminApi extends StubAdminRoutes implements Disposable {
  readonly url = 'https://mirror.example/'
  /** Options by which a command finds it. */
  readonly options = ['--server', this.url, '--token', STUB_ADMIN_TOKEN]
  readonly #server = setupServer(http.all(`${this.url}*`, ({ request }) => this.respond(request)))

  constructor() {
    super()
    this.#server.listen({ onUnhandledFrame: 'error' })
    // Otherwise `import { request } from 'node:https'` would keep the real function.
    syncBuiltinESMExports()
  }

  [Symbol.dispose](): void {
    this.#server.close()
    syncBuiltinESMExports()
  }
}
