import { isMirrorError, MirrorError } from '../../../base/errors.ts'
import { hasBanNotice } from '../../../terraform/protocol/ban-reason.ts'
import { formatItemAddress, type ItemAddress } from '../../../terraform/protocol/item-address.ts'
import {
  EXPLAIN_MISSING_GIT_REF_PATH,
  EXPLAIN_MISSING_VERSION_PATH,
  MIRROR_OFFERS,
} from '../../../terraform/protocol/missing-version.ts'
import type { RepositoryAddress } from '../../../terraform/protocol/repository-address.ts'
import { assertItemOriginServed, type CallerAccessView } from '../../mirror/view.ts'
import type { ParentMirror } from '../../upstream/parent-upstream.ts'
import type { FailedInitDiagnosisParts } from './check-requirement.ts'

/** A sidecar forwards the queries of `exec` to its parent, which knows the cause of a miss and has the wanted list. */

/** `exec` waits five seconds. */
const LIMIT_MS = 3_000

interface ParentRequest {
  /** Includes the leading `?`. */
  readonly query: string
  readonly hops: readonly string[]
  readonly isProbe?: boolean
}

/**
 * Does nothing without a parent.
 * @throws MirrorError `ORIGIN_NOT_ALLOWED`; the parent's error
 */
export async function assertParentMirrorHasItem(
  view: CallerAccessView,
  item: ItemAddress,
  request: ParentRequest,
  parts: FailedInitDiagnosisParts,
): Promise<void> {
  const parent = parts.sources.parentOf?.(item.address.hostname)
  if (parent === undefined || view.filter?.allowsAddress(item) === false) return
  assertItemOriginServed(view, item)
  await queryParent(parent, EXPLAIN_MISSING_VERSION_PATH + encodeURI(formatItemAddress(item)), request, view)
}

/** Like `assertParentMirrorHasItem`, for a ref of a git repository. */
export async function assertParentMirrorHasRef(
  view: CallerAccessView,
  address: RepositoryAddress,
  request: ParentRequest,
  parts: FailedInitDiagnosisParts,
): Promise<void> {
  const parent = parts.sources.parentOf?.(address.host)
  if (parent && (await parts.repositories?.find(view, address)))
    await queryParent(parent, EXPLAIN_MISSING_GIT_REF_PATH, request, view)
}

async function queryParent(
  parent: ParentMirror,
  path: string,
  { query, hops, isProbe = false }: ParentRequest,
  { filter }: CallerAccessView,
): Promise<void> {
  const signal = AbortSignal.timeout(LIMIT_MS)
  await parent.assertHas(path + query, { signal, hops, isProbe }).catch((error: unknown) => {
    // The parent's message would distinguish what is missing from what the sidecar's own policy hides.
    if (!filter?.isEnforced) throw error
    if (!isMirrorError(error) || !hasBanNotice(error.message)) return
    // A reason is meant for clients, but this policy may hide the versions that the parent offers instead.
    const [notice = ''] = error.message.split(MIRROR_OFFERS)
    throw new MirrorError(error.code, notice, error.fields)
  })
}
