import type { AuditLogLine } from '../../../admin-api/audit.ts'
import { readAuditTarget } from './audit-target.ts'

/** How a sentence starts if the operation is done, and after "Tried to". The first prefix of an action counts. */
const VERBS: readonly (readonly [action: string, done: string, tried: string])[] = [
  ['authenticate', '', 'sign in without a valid admin token'],
  ['cancelJob', 'Cancelled', 'cancel'],
  ['clearWanted', 'Cleared', 'clear'],
  ['configure', 'Changed the settings', 'change the settings'],
  ['export', 'Exported', 'export'],
  ['importSeed', 'Imported the seed file', 'import the seed file'],
  ['import', 'Imported', 'import'],
  ['pin', 'Pinned', 'pin'],
  ['publish', 'Published', 'publish'],
  ['purge', 'Purged', 'purge'],
  ['refresh', 'Refreshed', 'refresh'],
  ['unpin', 'Unpinned', 'unpin'],
  ['unpublish', 'Unpublished', 'unpublish'],
  ['verifyEnded', 'Finished verifying', 'verify'],
  ['verify', 'Started verifying', 'start verifying'],
  ['warmEnded', 'Finished warming', 'warm'],
  ['warm', 'Started warming', 'start warming'],
]

/** The words with which the console says what an entry records, such as "Started warming". */
export function chooseAuditVerb(line: AuditLogLine): string {
  const { action, result, code, effect, part, unchanged } = line
  if (action === 'authenticate' && code === 'ROLE_INSUFFICIENT')
    return 'Tried to sign in without the role read or write'
  const [, done, tried] = VERBS.find(([prefix]) => action.startsWith(prefix)) ?? [action, action, action]
  const keptEverything = effect === 'kept' && part === undefined
  if (result !== 'done' || unchanged || keptEverything) return `Tried to ${tried}`
  const { subject, job } = readAuditTarget(line)
  const isPinSet = action === 'pin' && !subject.includes('/')
  if (!isPinSet) return done
  return job ? 'Asked to update' : 'Updated'
}
