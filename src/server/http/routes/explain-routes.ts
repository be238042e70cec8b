import { Hono } from 'hono'
import { createInvalidInputError, hasErrorCode } from '../../../base/errors.ts'
import { formatItemAddress, parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import {
  EXPLAIN_MISSING_GIT_REF_PATH,
  EXPLAIN_MISSING_VERSION_PATH,
} from '../../../terraform/protocol/missing-version.ts'
import { formatPlatform, parsePlatform } from '../../../terraform/protocol/platform.ts'
import {
  assertUnambiguous,
  formatRepositoryAddress,
  parseRepositoryFromGitSource,
  parseRepositoryModuleCall,
} from '../../../terraform/protocol/repository-address.ts'
import { findExactVersionInConstraint } from '../../../terraform/protocol/versions/version-constraint.ts'
import { asWarmListSubdirectory } from '../../../terraform/protocol/warm-source.ts'
import { HiddenByPolicy } from '../../mirror/visibility/not-found-errors.ts'
import {
  assertSealedMirrorHasRef,
  diagnoseFailedInitRequirement,
  type FailedInitDiagnosisParts,
} from '../../operations/wanted/check-requirement.ts'
import { assertParentMirrorHasItem, assertParentMirrorHasRef } from '../../operations/wanted/query-parent.ts'
import { LATEST_STABLE_VERSION, parseVersionConstraintToWarm } from '../../operations/warm/requested-version.ts'
import { getCallerAccessView } from '../requests/caller.ts'
import { type ClientRequestParts, createClientRequestContext } from '../requests/client-request-context.ts'
import { type HonoNodeEnv, recordMatchedRoute } from '../requests/request-log-context.ts'
import { sendMetadataResponse } from '../responses/metadata-response.ts'

/** The ref goes on the wanted list, where it must be a single word. */
const PLAIN_REF = /^\w[\w./+@-]{0,127}$/

/**
 * Explains to `exec` why an `init` did not get an item. A miss is an ordinary error, so it appears in the log and the
 * history.
 */
export function createFailedInitDiagnosisRoutes(
  parts: FailedInitDiagnosisParts & ClientRequestParts,
): Hono<HonoNodeEnv> {
  const routes = new Hono<HonoNodeEnv>()
  routes.get(`/${EXPLAIN_MISSING_VERSION_PATH}:address{.+}`, async (context) => {
    const { fields } = recordMatchedRoute(context)
    const view = getCallerAccessView(context)
    const query = context.req.query()
    const item = parseFullItemAddress(context.req.param('address'))
    const { text, constraint } = parseVersionConstraintToWarm(query.version || LATEST_STABLE_VERSION.text, item.kind)
    const platform = item.kind === 'provider' && query.platform ? parsePlatform(query.platform) : undefined
    Object.assign(fields, { [item.kind]: formatItemAddress(item), constraint: text })
    if (platform !== undefined) fields.platform = formatPlatform(platform)
    if (item.kind === 'module') recordDirectory(fields, query.directory)
    const requirement = { item, constraint, platform, hashes: context.req.queries('hash') ?? [] }
    const requestContext = createClientRequestContext(context, parts)
    await assertParentMirrorHasItem(view, item, { ...requestContext, query: new URL(context.req.url).search }, parts)
    const version = await diagnoseFailedInitRequirement(view, requirement, requestContext, parts).catch(
      (error: unknown) => {
        // Set the version only on failure, because a successful request with a version would count as a fetch.
        const isDenied = hasErrorCode(error, 'VERSION_NOT_FOUND') && error.cause instanceof HiddenByPolicy
        const named = isDenied ? error.fields.version : findExactVersionInConstraint(constraint)
        if (named !== undefined) fields.version = named
        throw error
      },
    )
    return sendMetadataResponse(context, { value: { version }, outcome: 'hit' })
  })
  routes.get(`/${EXPLAIN_MISSING_GIT_REF_PATH}`, async (context) => {
    const { fields } = recordMatchedRoute(context)
    const { repository = '', ref = '' } = context.req.query()
    const address = parseRepositoryFromGitSource(repository)
    await assertUnambiguous(repository, async () => {
      const served = await parts.repositories?.find(getCallerAccessView(context), address).catch(() => undefined)
      return served ? [served.host] : []
    })
    // `warm` would reject a whole list for one ref that is not valid in a source.
    if (
      !PLAIN_REF.test(ref) ||
      parseRepositoryModuleCall(`${formatRepositoryAddress(address)}?ref=${ref}`)?.ref !== ref
    )
      throw createInvalidInputError('INVALID_ADDRESS', 'a git ref', ref, 'expected a tag, a branch or a commit')
    Object.assign(fields, { repository: `${address.host}/${address.path}`, constraint: ref })
    const directory = recordDirectory(fields, context.req.query('directory'))
    const { hops } = createClientRequestContext(context, parts)
    await assertParentMirrorHasRef(
      getCallerAccessView(context),
      address,
      { query: new URL(context.req.url).search, hops },
      parts,
    )
    await assertSealedMirrorHasRef(
      getCallerAccessView(context),
      { address, ref, directory },
      context.req.raw.signal,
      parts,
    )
    return sendMetadataResponse(context, { value: {}, outcome: 'hit' })
  })
  return routes
}

/** If the directory has an unusual name, the module goes on the wanted list without it. */
function recordDirectory(fields: Record<string, string>, text: string | undefined): string | undefined {
  const directory = asWarmListSubdirectory(text)
  if (directory !== undefined) fields.directory = directory
  return directory
}
