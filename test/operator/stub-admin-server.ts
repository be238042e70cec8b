import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer as createHttpServer, type Server } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getRequestListener } from '@hono/node-server'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { STUB_ADMIN_TOKEN, StubAdminRoutes } from './stub-admin-routes.ts'

export interface StubAdminServerOptions {
  /** The certificate's names. Defaults to those of this machine. */
  readonly names?: string[]
  readonly validity?: { notBefore: Date; notAfter: Date }
  /** Listens on this Unix socket, without TLS, instead of a port. */
  readonly socket?: string
  /** Writes the certificate and key to this directory, as `cert.pem` and `key.pem`. */
  readonly keepIn?: string
}

/**
 * A stub admin API over real TLS or a Unix socket, for commands that run as processes and for tests of TLS trust. Other
 * tests use `MockedAdminApi`.
 */
export class StubAdminServer extends StubAdminRoutes implements AsyncDisposable {
  readonly directory: string
  readonly url: string
  /** The CA that issued its certificate. */
  readonly caFile: string
  readonly tokenFile: string
  readonly #server: Server

  private constructor(directory: string, server: Server, url: string) {
    super()
    this.directory = directory
    this.#server = server
    this.url = url
    this.caFile = join(directory, 'ca.pem')
    this.tokenFile = join(directory, 'token')
    server.on('request', getRequestListener(this.respond, { overrideGlobalObjects: false }))
  }

  static async start(options: StubAdminServerOptions = {}): Promise<StubAdminServer> {
    const { names = ['localhost', '127.0.0.1'], validity, socket, keepIn } = options
    const directory = await mkdtemp(join(tmpdir(), 'admin-stand-in-'))
    const ca = await createTestCa()
    await writeFile(join(directory, 'ca.pem'), ca.caPem)
    await writeFile(join(directory, 'token'), `${STUB_ADMIN_TOKEN}\n`)
    const identity = await ca.issue(names, validity)
    if (keepIn !== undefined) {
      await writeFile(join(keepIn, 'cert.pem'), identity.cert)
      await writeFile(join(keepIn, 'key.pem'), identity.key)
    }
    const server = socket === undefined ? createHttpsServer(identity) : createHttpServer()
    await new Promise<void>((resolve) => server.listen(socket ?? 0, resolve))
    const url = socket === undefined ? `https://localhost:${(server.address() as AddressInfo).port}/` : `unix:${socket}`
    return new StubAdminServer(directory, server, url)
  }

  /** Options by which a command finds and trusts it. */
  get options(): string[] {
    return ['--server', this.url, '--ca-file', this.caFile, '--token-file', this.tokenFile]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close()
    this.#server.closeAllConnections()
    await rm(this.directory, { recursive: true, force: true })
  }
}
