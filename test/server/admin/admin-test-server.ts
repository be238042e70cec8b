import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { type IncomingHttpHeaders, request as sendRequest } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { OpenAPIHono } from '@hono/zod-openapi'
import { createLog } from '../../../src/base/log.ts'
import { createAdminApp } from '../../../src/server/admin/admin-app.ts'
import type { AdminHonoEnv } from '../../../src/server/admin/admin-env.ts'
import { ADMIN_API_BASE_PATH, createAdminRequestListener } from '../../../src/server/admin/admin-request-listener.ts'
import type { AdminOperations } from '../../../src/server/admin/operations.ts'
import { OperatorAuthenticator } from '../../../src/server/admin/operators.ts'
import { TrustedProxies } from '../../../src/server/http/requests/trusted-proxies.ts'
import { openHttpListener } from '../../../src/server/listener/listener.ts'
import { Metrics } from '../../../src/server/metrics/metrics.ts'
import { AuditLog } from '../../../src/server/operations/audit/audit-log.ts'
import { openServerStateDirectory } from '../../../src/server/store/disk/state-directory.ts'
import type { SeekableJournal } from '../../../src/server/store/journal.ts'
import { createStubAdminOperations } from './stub-operations.ts'

export const TEST_ADMIN_TOKEN = 'a-token-that-nobody-guesses'

/** A request; `body` is sent as JSON unless it is text. */
export interface AdminTestRequest {
  readonly method?: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: unknown
  /** Null sends no token. */
  readonly token?: string | null
}

export interface AdminTestResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  // biome-ignore lint/suspicious/noExplicitAny: tests look into documents whose shape is what they test
  readonly json: any
}

/** The admin app on its own port, backed by the operations that a test provides. */
export interface AdminTestServer extends AsyncDisposable {
  readonly app: OpenAPIHono<AdminHonoEnv>
  readonly operators: OperatorAuthenticator
  readonly port: number
  readonly metrics: Metrics
  readonly stateDir: string
  readonly logText: string
  readonly stopping: AbortController
  /** `path` is below the API's base, or absolute where it begins with two slashes. */
  request(path: string, options?: AdminTestRequest): Promise<AdminTestResponse>
  audit(): Promise<Record<string, unknown>[]>
}

/** Operations that are not provided are stubs. The audit log is real. */
export async function startAdminTestServer(
  operations: Partial<AdminOperations> = {},
  given?: SeekableJournal,
): Promise<AdminTestServer> {
  const directory = await mkdtemp(join(tmpdir(), 'test-admin-'))
  const lines: string[] = []
  const log = createLog({ level: 'trace', format: 'json' }, { write: (line) => lines.push(line) })
  const state = await openServerStateDirectory({ stateDir: directory, log })
  const journal = await state.journal('audit')
  const metrics = new Metrics({ origins: [], perProvider: false })
  const onFailure = () => metrics.admin.auditFailed()
  const audit = await AuditLog.open({
    onLine: undefined,
    journal: given ?? journal,
    records: state.records,
    now: Date.now,
    log,
    onFailure,
  })
  const stopping = new AbortController()
  const parts = { ...createStubAdminOperations(), ...operations }
  const app = createAdminApp({
    ...parts,
    audit,
    version: '1.2.3',
    stopping: stopping.signal,
  })
  const operators = new OperatorAuthenticator({ token: TEST_ADMIN_TOKEN, name: 'admin.token' }, Date.now)
  const listener = await openHttpListener({
    address: { host: '127.0.0.1', port: 0 },
    key: 'admin.listen',
    identity: undefined,
    handle: createAdminRequestListener(app, {
      operators,
      audit,
      observer: metrics.admin,
      proxies: () => new TrustedProxies([]),
      log,
    }),
    onHandshakeFailure: () => undefined,
  })
  const request = (path: string, options: AdminTestRequest = {}): Promise<AdminTestResponse> =>
    send(listener.port, path, options)
  return {
    app,
    operators,
    port: listener.port,
    metrics,
    stateDir: directory,
    stopping,
    get logText() {
      return lines.join('')
    },
    request,
    async audit() {
      await audit.settle(0)
      const text = await readFile(join(directory, 'journals', 'audit.ndjson'), 'utf8').catch(() => '')
      const entries: Record<string, unknown>[] = []
      for await (const entry of journal.read()) entries.push(entry as Record<string, unknown>)
      if (entries.length !== text.split('\n').filter(Boolean).length)
        throw new Error('the audit is not a line an entry')
      return entries
    },
    async [Symbol.asyncDispose]() {
      await listener.close(0)
      await audit.settle(0)
      await state[Symbol.asyncDispose]()
      await rm(directory, { recursive: true, force: true })
    },
  }
}

function send(port: number, path: string, options: AdminTestRequest): Promise<AdminTestResponse> {
  const { method = 'GET', headers = {}, body, token = TEST_ADMIN_TOKEN } = options
  const text = typeof body === 'string' || body === undefined ? body : JSON.stringify(body)
  const target = path.startsWith('//') ? path.slice(1) : `${ADMIN_API_BASE_PATH}${path}`
  return new Promise((resolve, reject) => {
    const outgoing = sendRequest(
      {
        port,
        host: '127.0.0.1',
        path: target,
        method,
        agent: false,
        headers: {
          ...(token === null ? {} : { authorization: `Bearer ${token}` }),
          ...(text === undefined
            ? {}
            : { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text) }),
          ...headers,
        },
      },
      (response) => {
        const chunks: Buffer[] = []
        response.on('data', (chunk: Buffer) => chunks.push(chunk))
        response.on('error', reject)
        response.on('end', () => {
          const whole = Buffer.concat(chunks).toString()
          const isJson = response.headers['content-type']?.startsWith('application/json') === true && whole !== ''
          const { statusCode: status = 0, headers } = response
          resolve({ status, headers, text: whole, json: isJson ? JSON.parse(whole) : undefined })
        })
      },
    )
    outgoing.on('error', reject)
    outgoing.end(text)
  })
}
