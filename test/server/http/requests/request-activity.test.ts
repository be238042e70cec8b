import { expect, test } from 'vitest'
import { MirrorError } from '../../../../src/base/errors.ts'
import { createRequestHistorySink } from '../../../../src/server/http/requests/request-activity.ts'
import type { RequestLogContext } from '../../../../src/server/http/requests/request-log-context.ts'
import type { FinishedRequest } from '../../../../src/server/http/requests/request-recorder.ts'
import type { ActivityRecorder } from '../../../../src/server/operations/activity/activity-recorder.ts'

const holder = { subject: 'repo:acme/net' }

test.each([
  [new MirrorError('TOKEN_EXPIRED', 'too old. Get another.', { holder }), 'the JWT has expired'],
  [new MirrorError('TOKEN_REFUSED', 'no. Get another.', { holder, reason: 'a; b' }), 'the JWT was rejected: a; b'],
  [new MirrorError('TOKEN_EXPIRED', 'the token is too old', { caller: 'ci' }), 'the token is too old'],
])('the history has the reason for "%s", without advice for the holder of a JWT', (error, message) => {
  const recorded: unknown[] = []
  const activity: Partial<ActivityRecorder> = { rejected: (request) => void recorded.push(request) }
  const context: Partial<RequestLogContext> = { error, route: 'refused', fields: {} }
  const finished = { status: 401, incoming: { headers: {} } } as FinishedRequest
  createRequestHistorySink(activity as ActivityRecorder).ended(context as RequestLogContext, finished)
  expect(recorded).toMatchObject([{ message }])
})
