import type { DeepReadonly } from './common.ts'
import { MirrorStatistics } from './inventory.ts'

/** The part of the statistics that has problems. */
export const ProblemStatistics = MirrorStatistics.pick({
  reload: true,
  bucketError: true,
  failingDownloadHosts: true,
  inventoryError: true,
  isFullOfPins: true,
  damagedPinSets: true,
  failedPinSets: true,
})
type Statistics = DeepReadonly<Pick<MirrorStatistics, keyof typeof ProblemStatistics.shape>>

/** Something that a running mirror reports about itself, and that an operator should act on. */
export interface OperatorProblem {
  /** The key of the statistics that it comes from. */
  readonly source: keyof Statistics
  /** `bad` if clients or the cache suffer now, and `warn` if they may later. */
  readonly severity: 'bad' | 'warn'
  /** Starts in lowercase, and has no period. */
  readonly title: string
  /** The mirror's own error. */
  readonly cause?: string
  /** Whole sentences. */
  readonly remedy: string
  /** An anchor in docs/monitoring.md, if an alert covers the problem. */
  readonly runbook?: string
  /** The ID of the job that has the details. */
  readonly job?: string
}

const FULL_OF_PINS: OperatorProblem = {
  source: 'isFullOfPins',
  severity: 'bad',
  title: 'pinned items and only copies fill the cache',
  remedy:
    'Other items are evicted at once, or fail to download. Delete a set that "terramirror pin list" shows, or give the cache more space. Only copies are items that cannot be fetched again. To remove old ones, run "terramirror purge --unpinned --unused-for 90d".',
  runbook: 'terramirrorcachefullofpins',
}

/** Words the problems in a mirror's statistics, for `doctor` and the console. */
export function listProblems(statistics: Statistics): OperatorProblem[] {
  const { reload, bucketError, inventoryError, isFullOfPins } = statistics
  const { failingDownloadHosts = [], damagedPinSets = [], failedPinSets = [] } = statistics
  return [
    ...(reload?.error ? [toRejectedReloadProblem(reload.at, reload.error)] : []),
    ...(bucketError ? [toBucketProblem(bucketError.error)] : []),
    ...damagedPinSets.map(toDamagedPinSetProblem),
    ...failedPinSets.map(toFailedPinSetProblem),
    ...(isFullOfPins ? [FULL_OF_PINS] : []),
    ...failingDownloadHosts.map(toDownloadHostProblem),
    ...(inventoryError ? [toInventoryProblem(inventoryError)] : []),
    ...(reload?.needsRestart.length ? [toPendingRestartProblem(reload.needsRestart)] : []),
  ]
}

/** The problem and its remedy, for the mirror and the commands. Short enough for an HTTP status line. */
export function describeDamagedPinSet(name: string): string {
  const { title, remedy } = toDamagedPinSetProblem(name)
  return `${title}. ${remedy.replace(/\.$/, '')}`
}

function toRejectedReloadProblem(at: string, cause: string): OperatorProblem {
  return {
    source: 'reload',
    severity: 'bad',
    title: `the mirror rejected its configuration at ${at}, and still uses the previous tokens and policies`,
    cause,
    remedy: 'Correct any mistake, then send SIGHUP or restart the mirror.',
    runbook: 'terramirrorreloadfailed',
  }
}

function toPendingRestartProblem(settings: readonly string[]): OperatorProblem {
  return {
    source: 'reload',
    severity: 'warn',
    title: `changes to ${settings.join(', ')} are not in effect yet`,
    remedy: 'Restart the mirror.',
  }
}

function toBucketProblem(cause: string): OperatorProblem {
  return {
    source: 'bucketError',
    severity: 'bad',
    title: 'the bucket is failing',
    cause,
    remedy: `Run "terramirror doctor" at this replica. Meanwhile, clients may get only what is on this replica's disk.`,
    runbook: 'terramirrorbucketfailing',
  }
}

function toDamagedPinSetProblem(name: string): OperatorProblem {
  return {
    source: 'damagedPinSets',
    severity: 'bad',
    title: `the pin set "${name}" is damaged, so nothing is evicted`,
    remedy: 'Replace it with "terramirror pin set", or use "terramirror pin delete".',
    runbook: 'terramirrordamagedpinset',
  }
}

function toFailedPinSetProblem({ name, job }: { name: string; job: string }): OperatorProblem {
  return {
    source: 'failedPinSets',
    severity: 'warn',
    title: `the last warm of the pin set "${name}" failed, so the set may lack items`,
    remedy: `"terramirror jobs show ${job}" names the cause. Fix it and warm the set again, or delete the set.`,
    runbook: 'terramirrorpinnedwarmfailed',
    job,
  }
}

function toDownloadHostProblem({ host, error }: { host: string; error: string }): OperatorProblem {
  const action = isAboutWithheldCredentials(error)
    ? `The mirror withheld that host's credentials. If you trust the origin's authors, set "useHostCredentials: true" for the origin.`
    : "Check that host's status page, and your firewall."
  return {
    source: 'failingDownloadHosts',
    severity: 'bad',
    title: `downloads from ${host} are failing`,
    cause: error,
    remedy: `${action} Meanwhile, only its cached items install.`,
    runbook: 'terramirrordownloadhostfailing',
  }
}

function toInventoryProblem(cause: string): OperatorProblem {
  return {
    source: 'inventoryError',
    severity: 'warn',
    title: 'the records of some cached items cannot be read',
    cause,
    remedy: 'Check the owner and mode of that path. The mirror keeps retrying.',
  }
}

/**
 * True if a failure's message says that `useHostCredentials` kept a host's credentials from the request. False at a
 * public registry, where anyone can be an author, and the setting must stay off.
 */
export function isAboutWithheldCredentials(message: string): boolean {
  return message.includes('set useHostCredentials: true')
}
