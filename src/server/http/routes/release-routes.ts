import { type Context, Hono } from 'hono'
import { createInvalidInputError, type MirrorError } from '../../../base/errors.ts'
import { formatPlatform, type Platform } from '../../../terraform/protocol/platform.ts'
import {
  MIRRORED_PROGRAMS,
  type MirroredProgram,
  PROGRAM_RELEASES_PATH,
  parseProgramArchivePlatform,
  parseProgramReleasePath,
  programArchiveName,
  programChecksumsName,
  programReleaseDirectory,
} from '../../../terraform/protocol/programs.ts'
import { formatProviderAddress } from '../../../terraform/protocol/provider-address.ts'
import type { PublicSigningKey } from '../../../terraform/protocol/unverified-release.ts'
import type { Version } from '../../../terraform/protocol/versions/version.ts'
import type { ValueWithCacheOutcome } from '../../mirror/request-context.ts'
import { assertProgramDownloadsEnabled, type CallerAccessView } from '../../mirror/view.ts'
import { getCacheControlHeader, getCallerAccessView } from '../requests/caller.ts'
import { createClientRequestContext } from '../requests/client-request-context.ts'
import type { ProviderRouteParts } from '../requests/provider-request.ts'
import { getRequestLogContext, type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'
import { servePackageArchive } from './package-archive.ts'

export const PROGRAM_RELEASES_ROUTE_PREFIX = `/${PROGRAM_RELEASES_PATH}`

const BINARY = 'application/octet-stream'
const HTML = 'text/html; charset=utf-8'

export interface ReleaseSiteRouteParts extends ProviderRouteParts {
  readonly unrestrictedView: CallerAccessView
  readonly programKeys: (program: MirroredProgram) => PublicSigningKey
}

interface ReleaseRequest {
  readonly program: MirroredProgram
  readonly version: Version
  /** Undefined for the directory. */
  readonly filename: string | undefined
}

interface Link {
  /** Relative to the page's directory. */
  readonly target: string
  readonly text: string
}

/** Mirrors each vendor's release site below its host and path, so existing installers need only a new base URL. */
export function createReleaseSiteRoutes(parts: ReleaseSiteRouteParts): Hono<HonoNodeEnv> {
  const routes = new Hono<HonoNodeEnv>()
  for (const program of Object.values(MIRRORED_PROGRAMS)) {
    routes.get(`/${program.keyPath}`, (context) => {
      recordMatchedRoute(context)
      assertProgramDownloadsEnabled(parts.unrestrictedView, program)
      return send(context, { value: parts.programKeys(program).asciiArmor, outcome: 'hit' }, 'text/plain')
    })
  }
  routes.get('/*', async (context) => {
    const logContext = recordMatchedRoute(context)
    const path = context.req.path.slice(PROGRAM_RELEASES_ROUTE_PREFIX.length)
    const isIndex = path === `${MIRRORED_PROGRAMS.terraform.site}index.json`
    const parsed = parseProgramReleasePath(isIndex ? MIRRORED_PROGRAMS.terraform.site : path)
    if (parsed === undefined) throw notMirrored(context)
    const { program, version, filename } = parsed
    logContext.fields.program = formatProviderAddress(program.address)
    if (version !== undefined) {
      logContext.fields.version = version
      return await serveRelease(context, { program, version, filename }, parts)
    }
    const result = await parts.providers.listVersions(
      getCallerAccessView(context),
      program.address,
      createClientRequestContext(context, parts),
    )
    if (isIndex) return sendMetadataResponse(context, { ...result, value: programIndex(program, result.value) })
    // The text is that of the vendors' own pages. asdf reads it instead of the target.
    const links = result.value.map((each) => ({
      target: programReleaseDirectory(program, each),
      text: `${program.name}_${each}`,
    }))
    return sendLinks(context, { ...result, value: links.reverse() })
  })
  return routes
}

async function serveRelease(
  context: Context<HonoNodeEnv>,
  { program, version, filename }: ReleaseRequest,
  parts: ProviderRouteParts,
): Promise<Response> {
  const { providers } = parts
  const id = { address: program.address, version }
  const platform = parseProgramArchivePlatform(program, version, filename ?? '')
  if (platform !== undefined) {
    const logContext = getRequestLogContext(context.env.incoming)
    logContext.route = `${PROGRAM_RELEASES_ROUTE_PREFIX}:program/:version/:filename`
    logContext.fields.platform = formatPlatform(platform)
    return await servePackageArchive(context, parts, { ...id, platform }, program.isZipped ? undefined : BINARY)
  }
  const [view, requestContext] = [getCallerAccessView(context), createClientRequestContext(context, parts)]
  const sums = programChecksumsName(program, version)
  const suffix = filename?.startsWith(sums) ? filename.slice(sums.length) : undefined
  if (suffix === '' || program.signatureSuffixes.some((each) => each === suffix)) {
    return send(
      context,
      await providers.readProgramChecksums(view, id, suffix === '' ? 'sums' : 'signature', requestContext),
      BINARY,
    )
  }
  if (suffix !== undefined && program.cosignSuffixes.includes(suffix)) {
    const result = await providers.describeVersion(view, id, requestContext)
    const value = result.value[suffix]
    if (typeof value === 'string') return send(context, { ...result, value }, BINARY)
  }
  if (filename !== undefined && (filename !== 'index.json' || program.name !== 'terraform')) throw notMirrored(context)
  const result = await providers.listPackages(view, id, requestContext)
  const platforms = result.value.map((each) => each.platform)
  if (filename !== undefined)
    return sendMetadataResponse(context, { ...result, value: versionIndex(program, version, platforms) })
  const archives = platforms.map((each) => programArchiveName(program, version, each))
  const files = [sums, sums + program.signatureSuffixes[0], ...archives]
  return sendLinks(context, { ...result, value: files.map((name) => ({ target: name, text: name })) })
}

/** HashiCorp's `index.json` for all versions. It lists no builds, which would take a request for each version. */
function programIndex({ name }: MirroredProgram, versions: readonly Version[]) {
  return { name, versions: Object.fromEntries(versions.map((version) => [version, { name, version }])) }
}

/** HashiCorp's `index.json` for one version. It keeps the vendor's URLs, because installers replace the host. */
function versionIndex(program: MirroredProgram, version: Version, platforms: readonly Platform[]) {
  const { name, site, signatureSuffixes } = program
  const shasums = programChecksumsName(program, version)
  const signatures = signatureSuffixes.map((suffix) => shasums + suffix)
  const builds = platforms.map((platform) => {
    const filename = programArchiveName(program, version, platform)
    return {
      name,
      version,
      ...platform,
      filename,
      url: `https://${site}${programReleaseDirectory(program, version)}${filename}`,
    }
  })
  return { name, version, shasums, shasums_signature: signatures[0], shasums_signatures: signatures, builds }
}

/** The page has no other text, because installers take every number on it for a version. The names need no escaping. */
function sendLinks(context: Context<HonoNodeEnv>, result: ValueWithCacheOutcome<readonly Link[]>): Response {
  const directory = /(?<=\/)[^/]+$/.exec(context.req.path)?.[0].concat('/') ?? ''
  const links = result.value.map(({ target, text }) => `<li><a href="${directory}${target}">${text}</a></li>\n`)
  return send(context, { ...result, value: `<!DOCTYPE html>\n<ul>\n${links.join('')}</ul>\n` }, HTML)
}

function send(
  context: Context<HonoNodeEnv>,
  result: ValueWithCacheOutcome<string | Uint8Array>,
  mediaType: string,
): Response {
  const { value, outcome, reason: error, staleForMs, hidden } = result
  Object.assign(getRequestLogContext(context.env.incoming), { outcome, error, staleForMs, hidden })
  const body = Buffer.from(value)
  return context.body(body, 200, {
    'Content-Type': mediaType,
    'Content-Length': String(body.length),
    'Cache-Control': getCacheControlHeader(context, 'document'),
    'Terramirror-Cache': outcome,
  })
}

function notMirrored({ req }: Context<HonoNodeEnv>): MirrorError {
  const reason = 'only the versions, checksums, signatures and archives of terraform, tofu and terragrunt are served'
  return createInvalidInputError('INVALID_ADDRESS', 'a mirrored file', req.path, reason)
}
