import type { RefreshResult } from '../../../admin-api/changes.ts'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import type { MirrorError } from '../../../base/errors.ts'

/** The result of a refresh that found a change, and replaced nothing. */
export function toChangedRefreshResult({ fields }: MirrorError<'ACCEPT_REQUIRED'>): DeepReadonly<RefreshResult> {
  return { outcome: 'changed', added: [], ...fields }
}
