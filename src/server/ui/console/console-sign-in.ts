import { createHmac, randomBytes } from 'node:crypto'
import type { Context } from 'hono'
import { getCookie } from 'hono/cookie'
import { hasErrorCode, MirrorError } from '../../../base/errors.ts'
import { getOidcTokenHolderName, type OidcTokenHolder } from '../../../base/token-holder.ts'
import type { BrowserLogin } from '../../access/caller-authenticator.ts'
import { getAuditClientAddress } from '../../admin/audit-middleware.ts'
import {
  type AdminOperator,
  identityToOperator,
  type OperatorAuthenticator,
  type StaticTokenOperator,
} from '../../admin/operators.ts'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import { getMirrorBaseUrl } from '../../http/requests/base-url.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../../http/requests/request-log-context.ts'
import { SessionCookieSigner } from '../../http/requests/sessions.ts'
import {
  beginBrowserSignIn,
  finishBrowserSignIn,
  hasPendingBrowserSignIn,
  sendNoStoreRedirect,
  setHttpOnlyCookie,
} from '../../http/requests/single-sign-on.ts'
import type { AdminApiObserver } from '../../metrics/admin-metrics.ts'
import type { AuditEntry, AuditLog } from '../../operations/audit/audit-log.ts'
import { usesHttps } from './console-forms.ts'
import type { ConsoleSession } from './console-page.ts'

const COOKIE_PREFIX = 'terramirror-console'
/** Each cookie costs a signature for every token and identity. */
const MAX_COOKIES = 32

export interface ConsoleSignInParts {
  readonly operators: OperatorAuthenticator
  /** Undefined without `auth.login.browser`. */
  readonly browserLogin: () => BrowserLogin | undefined
  /** For sessions; the same for all replicas of a fleet. Undefined for a single mirror, whose sessions end with it. */
  readonly sessionKeys: readonly string[] | undefined
  readonly sessionLifetimeMs: () => number
  readonly audit: AuditLog
  readonly observer: AdminApiObserver
  readonly now: () => number
}

/** Starts, finds and ends the sessions of operators, who sign in with an admin token or at the OIDC provider. */
export class ConsoleSignIn<Env extends HonoNodeEnv> {
  readonly #parts: ConsoleSignInParts
  readonly #sessions: SessionCookieSigner

  constructor(parts: ConsoleSignInParts) {
    const keys = parts.sessionKeys ?? [randomBytes(32)]
    this.#parts = parts
    this.#sessions = new SessionCookieSigner({ keys: () => keys, lifetimeMs: parts.sessionLifetimeMs, now: parts.now })
  }

  /** The role is that of the current configuration. */
  find(context: Context<Env>): ConsoleSession | undefined {
    return this.#listSessions(context)[0]?.session
  }

  /** @throws MirrorError `UNAUTHORIZED`, `ROLE_INSUFFICIENT` */
  withToken(context: Context<Env>, token: string, next: string): Response {
    const { operators, audit, observer } = this.#parts
    const { incoming } = context.env as Env['Bindings']
    const { id: requestId, fields } = recordMatchedRoute(context)
    const operator = operators.identify(token)
    if ('refusal' in operator) {
      observer.tokenRejected(operator.refusal)
      void audit.recordUnauthorized({ client: getAuditClientAddress(incoming), requestId })
      const message =
        operator.refusal === 'expired'
          ? 'this token has expired; ask for a new one'
          : 'this is not an admin token of this mirror'
      throw new MirrorError('UNAUTHORIZED', message, {})
    }
    fields.operator = operator.name
    if (!mayUseConsole(operator)) {
      void this.#recordMissingRole(context, { who: operator.name })
      throw roleInsufficient(`${operator.name} has the role ${operator.role}`)
    }
    this.#replaceSession(context, this.#sessions.start(asOwner(operator)), usesHttps(incoming))
    return sendNoStoreRedirect(context, `./${next}`)
  }

  /** @throws the same errors as `beginBrowserSignIn` */
  beginAtProvider(context: Context<Env>): Promise<Response> {
    recordMatchedRoute(context)
    return beginBrowserSignIn(context, this.#login(), getConsoleUrl(context))
  }

  /** @throws MirrorError `ROLE_INSUFFICIENT`, or the same errors as `finishBrowserSignIn` */
  async finishAtProvider(context: Context<Env>): Promise<Response> {
    if (this.find(context) && !hasPendingBrowserSignIn(context)) return sendNoStoreRedirect(context, './')
    const signedIn = await finishBrowserSignIn(context, this.#login()).catch(async (error: unknown) => {
      const holder = hasErrorCode(error, 'TOKEN_REFUSED') ? error.fields.holder : undefined
      if (holder) await this.#recordMissingRole(context, describeHolder(holder))
      throw error
    })
    const { account, holder, next, isSecure } = signedIn
    const operator = identityToOperator({ identity: account.identity, holder })
    if (operator === undefined || !mayUseConsole(operator)) {
      await this.#recordMissingRole(context, { ...describeHolder(holder), identity: account.name })
      const role = operator ? `the role ${operator.role}` : 'no admin role'
      throw roleInsufficient(
        `the account ${getOidcTokenHolderName(holder)} matches the identity ${account.name}, which has ${role}`,
      )
    }
    this.#replaceSession(context, this.#sessions.start(account, holder), isSecure)
    return sendNoStoreRedirect(context, `./${next}`)
  }

  end(context: Context<Env>): Response {
    const isSecure = usesHttps((context.env as Env['Bindings']).incoming)
    for (const { name, cookie } of this.#listSessions(context)) {
      this.#sessions.end(cookie)
      setHttpOnlyCookie(context, name, '', { lifetimeMs: 0, isSecure })
    }
    return sendNoStoreRedirect(context, './')
  }

  /** Ends the browser's earlier sessions, because signing out cannot end one whose cookie was overwritten. */
  #replaceSession(context: Context<Env>, cookie: string, isSecure: boolean): void {
    for (const earlier of this.#listSessions(context)) this.#sessions.end(earlier.cookie)
    setHttpOnlyCookie(context, this.#nameCookie(context), cookie, { lifetimeMs: this.#sessions.lifetimeMs(), isSecure })
  }

  /**
   * Browsers send a host's cookies to all its ports, so each mirror or fleet names its own cookie. The key of a single
   * mirror would give a new name at every start.
   */
  #nameCookie(context: Context<Env>): string {
    const scope = this.#parts.sessionKeys?.[0] ?? context.req.header('host') ?? ''
    return `${COOKIE_PREFIX}-${createHmac('sha256', scope).update('cookie name').digest('hex').slice(0, 8)}`
  }

  /** The signature decides, and not the name, which differs between replicas while their key is rotated. */
  #listSessions(context: Context<Env>): { name: string; cookie: string; session: ConsoleSession }[] {
    const cookies = Object.entries(getCookie(context)).filter(([name]) => name.startsWith(COOKIE_PREFIX))
    // Browsers send the oldest cookies first.
    const newestFirst = cookies.slice(-MAX_COOKIES).reverse()
    return newestFirst.flatMap(([name, cookie]) => {
      const session = this.#readSession(cookie)
      return session === undefined ? [] : { name, cookie, session }
    })
  }

  #readSession(cookie: string): ConsoleSession | undefined {
    const { operators, browserLogin } = this.#parts
    const owners = [...operators.listValid().map(asOwner), ...(browserLogin()?.accounts ?? [])]
    const session = this.#sessions.find(cookie, owners)
    if (session === undefined) return undefined
    const { owner, holder, csrfToken } = session
    const operator = 'identity' in owner ? holder && identityToOperator({ identity: owner.identity, holder }) : owner
    return operator && mayUseConsole(operator) ? { operator, csrfToken } : undefined
  }

  /** Never rejects, because a full disk must not change the response. */
  async #recordMissingRole(
    context: Context<Env>,
    caller: Pick<AuditEntry, 'who' | 'identity' | 'subject'>,
  ): Promise<void> {
    const { incoming } = context.env as Env['Bindings']
    const request = { client: getAuditClientAddress(incoming), requestId: recordMatchedRoute(context).id }
    const denial = { action: 'authenticate', target: '', result: 'refused', code: 'ROLE_INSUFFICIENT' } as const
    await this.#parts.audit.record([{ ...caller, ...request, ...denial }]).catch(() => undefined)
  }

  #login(): BrowserLogin {
    const login = this.#parts.browserLogin()
    if (login !== undefined) return login
    throw createInvalidRequestError(['single sign-on needs auth.login.browser, and a mirror that is not sealed'])
  }
}

/**
 * The console's base URL as the browser sees it. Only the referring page reveals the host, scheme and prefix of a
 * reverse proxy or forwarded port. A forged URL is harmless, because the provider accepts only registered URIs.
 */
function getConsoleUrl<Env extends HonoNodeEnv>(context: Context<Env>): URL {
  const { headers } = (context.env as Env['Bindings']).incoming
  const page = headers['sec-fetch-site'] === 'same-origin' ? URL.parse('./', headers.referer) : null
  return page?.pathname.endsWith('/console/') ? page : new URL('console/', getMirrorBaseUrl(context, undefined))
}

function describeHolder(holder: OidcTokenHolder): Pick<AuditEntry, 'who' | 'subject'> {
  return { who: getOidcTokenHolderName(holder), subject: holder.subject }
}

function asOwner(operator: StaticTokenOperator): StaticTokenOperator & { fingerprint: string } {
  return { ...operator, fingerprint: operator.sha256 }
}

function mayUseConsole({ role }: AdminOperator): boolean {
  return role === 'read' || role === 'write'
}

function roleInsufficient(fact: string): MirrorError {
  return new MirrorError(
    'ROLE_INSUFFICIENT',
    `${fact}, and the console needs the role read or write; ask an operator of this mirror for it`,
    {},
  )
}
