import { Activity } from '../operations/activity/activity.ts'
import { ActivityJournal } from '../operations/activity/activity-journal.ts'
import type { OperationsParts } from './operations-parts.ts'

/** Starts to record the history, in the state directory or in a fleet's bucket. The caller closes the result. */
export function startActivity({ config, useCases, state, metrics, now, log }: OperationsParts): Activity {
  const recordsCallers = config.history.callers
  const store = useCases.fleet?.shareActivity(recordsCallers) ?? new ActivityJournal({ state, recordsCallers, log })
  const activity = new Activity({ store, totals: () => metrics.totals(), recordsCallers, now, log })
  const change = { code: 'RELEASE_CHANGED', message: 'it was republished with different content' }
  metrics.verification.onReleaseChanged = (item) =>
    activity.rejected({ ...change, item, caller: '', project: '', requestId: '' })
  return activity
}
