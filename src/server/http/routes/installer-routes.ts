import { type Context, Hono } from 'hono'
import { MirrorError } from '../../../base/errors.ts'
import type { CliInstallerPackager } from '../../installer/installer.ts'
import { getMirrorBaseUrl } from '../requests/base-url.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { sendBlobBody } from '../responses/archive-response.ts'
import type { PublicPageRouteParts } from './page-routes.ts'

/** The content of a path changes with every upgrade of the mirror. */
const HEADERS = { 'Cache-Control': 'no-store', 'X-Content-Type-Options': 'nosniff' }
const ARCHIVES = ['terramirror.tgz', 'node.tgz', 'glibc.tgz'] as const

/** These paths need no credentials, because a job needs the command to get its token. */
export const INSTALLER_PATH_PATTERN = /^\/install(?:\.sh|\/[a-z]+\.tgz)(?:\?|$)/

export interface InstallerRouteParts extends Pick<PublicPageRouteParts, 'publicUrl' | 'caPem'> {
  /** Loads its code at the first call. Undefined if the operator has turned it off. */
  readonly installer: () => Promise<CliInstallerPackager> | undefined
}

/** `/install.sh` and the archives that it downloads. */
export function createInstallerRoutes(parts: InstallerRouteParts): Hono<HonoNodeEnv> {
  const routes = new Hono<HonoNodeEnv>()
  routes.get('/install.sh', async (context) => {
    const { installer, mirror } = await beginInstallerRequest(context, parts)
    return context.text(await installer.renderScript(mirror), 200, HEADERS)
  })
  for (const name of ARCHIVES) {
    routes.get(`/install/${name}`, async (context) => {
      const { installer, mirror } = await beginInstallerRequest(context, parts)
      const archive = await installer.findArchive(name, mirror)
      if (archive === undefined) return await context.notFound()
      const headers = { ...HEADERS, 'Content-Type': 'application/gzip', 'Content-Length': String(archive.size) }
      if (context.req.method === 'HEAD') return new Response(null, { headers })
      context.env.outgoing.writeHead(200, headers)
      return await sendBlobBody(context, archive, { start: 0, end: archive.size })
    })
  }
  return routes
}

async function beginInstallerRequest(
  context: Context<HonoNodeEnv>,
  { publicUrl, caPem, ...parts }: InstallerRouteParts,
) {
  recordMatchedRoute(context)
  const url = getMirrorBaseUrl(context, publicUrl)
  // Whoever sends this header changes only their own response.
  if (publicUrl === undefined && context.req.header('x-forwarded-proto') === 'https') url.protocol = 'https:'
  const installer = await parts.installer()
  if (installer !== undefined) return { installer, mirror: { url, ca: caPem() } }
  const message = 'this mirror does not serve the command (installer.enabled); ask its operator how to install it'
  throw new MirrorError('ROUTE_NOT_FOUND', message, { baseUrl: url.href })
}
