import { createDeadline } from '../../../base/concurrency/deadline.ts'
import { DOCUMENT_LIMIT_MS } from '../../../terraform/protocol/document-limit.ts'
import type { Call } from '../../mirror/call.ts'

/** A call for background work. It waits `ms` at most, and ends early when `leaving` aborts. */
export function originCall(leaving: AbortSignal, ms = DOCUMENT_LIMIT_MS): Call {
  const { signal, remainingMs } = createDeadline(ms)
  return { deadline: { signal: AbortSignal.any([signal, leaving]), remainingMs }, hops: [], leaving }
}
