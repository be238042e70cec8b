import { Hono } from 'hono'
import { inputError, isMirrorError } from '../../../base/errors.ts'
import { formatItemAddress, parseFullAddress } from '../../../terraform/protocol/item-address.ts'
import { EXPLAIN_PATH, EXPLAIN_REF_PATH } from '../../../terraform/protocol/missing-version.ts'
import { formatPlatform, parsePlatform } from '../../../terraform/protocol/platform.ts'
import {
  findRepositoryCall,
  formatRepositoryAddress,
  parseRepositoryName,
} from '../../../terraform/protocol/repository-address.ts'
import { findExactVersion } from '../../../terraform/protocol/versions/version-constraint.ts'
import { findListableDirectory } from '../../../terraform/protocol/warm-source.ts'
import { HiddenByPolicy } from '../../mirror/visibility/absence.ts'
import { askParentForItem, askParentForRef } from '../../operations/wanted/ask-parent.ts'
import { checkNeed, checkRef, type NeedParts } from '../../operations/wanted/check-need.ts'
import { LATEST, parseWantedVersion } from '../../operations/warm/wanted-version.ts'
import { viewOf } from '../requests/caller.ts'
import { callOf } from '../requests/client-call.ts'
import { accountForRoute, type HttpEnv } from '../requests/exchange.ts'
import { sendDocument } from '../responses/document-response.ts'

/** The ref goes on the wanted list, where it must be a single word. */
const PLAIN_REF = /^\w[\w./+@-]{0,127}$/

/**
 * Explains to `exec` why an `init` did not get an item. A miss is an ordinary error, so it appears in the log and the
 * history.
 */
export function createExplainRoutes(parts: NeedParts & { readonly instanceId: string }): Hono<HttpEnv> {
  const routes = new Hono<HttpEnv>()
  routes.get(`/${EXPLAIN_PATH}:address{.+}`, async (context) => {
    const { fields } = accountForRoute(context)
    const view = viewOf(context)
    const query = context.req.query()
    const item = parseFullAddress(context.req.param('address'))
    const { text, constraint } = parseWantedVersion(query.version || LATEST.text, item.kind)
    const platform = item.kind === 'provider' && query.platform ? parsePlatform(query.platform) : undefined
    Object.assign(fields, { [item.kind]: formatItemAddress(item), constraint: text })
    if (platform !== undefined) fields.platform = formatPlatform(platform)
    if (item.kind === 'module') recordDirectory(fields, query.directory)
    const requirement = { item, constraint, platform, hashes: context.req.queries('hash') ?? [] }
    const call = callOf(context, parts.instanceId)
    await askParentForItem(view, item, { query: new URL(context.req.url).search, hops: call.hops }, parts)
    const version = await checkNeed(view, requirement, call, parts).catch((error: unknown) => {
      // Set the version only on failure, because a successful request with a version would count as a fetch.
      const isDenied = isMirrorError(error) && error.is('VERSION_NOT_FOUND') && error.cause instanceof HiddenByPolicy
      const named = isDenied ? error.fields.version : findExactVersion(constraint)
      if (named !== undefined) fields.version = named
      throw error
    })
    return sendDocument(context, { value: { version }, outcome: 'hit' })
  })
  routes.get(`/${EXPLAIN_REF_PATH}`, async (context) => {
    const { fields } = accountForRoute(context)
    const { repository = '', ref = '' } = context.req.query()
    const address = parseRepositoryName(repository)
    // `warm` would reject a whole list for one ref that is not valid in a source.
    if (!PLAIN_REF.test(ref) || findRepositoryCall(`${formatRepositoryAddress(address)}?ref=${ref}`)?.ref !== ref)
      throw inputError('INVALID_ADDRESS', 'a git ref', ref, 'expected a tag, a branch or a commit')
    Object.assign(fields, { repository: `${address.host}/${address.path}`, constraint: ref })
    const directory = recordDirectory(fields, context.req.query('directory'))
    const { hops } = callOf(context, parts.instanceId)
    await askParentForRef(viewOf(context), address, { query: new URL(context.req.url).search, hops }, parts)
    await checkRef(viewOf(context), { address, ref, directory }, context.req.raw.signal, parts)
    return sendDocument(context, { value: {}, outcome: 'hit' })
  })
  return routes
}

/** If the directory has an unusual name, the module goes on the wanted list without it. */
function recordDirectory(fields: Record<string, string>, text: string | undefined): string | undefined {
  const directory = findListableDirectory(text)
  if (directory !== undefined) fields.directory = directory
  return directory
}
