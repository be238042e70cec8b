import { isMirrorError, VERIFICATION_ERROR_CODES } from '../../../base/errors.ts'
import { hasGitSourcePrefix } from '../../../terraform/protocol/repository-address.ts'
import type { ActivityHistory, RejectedRequestSummary } from '../../operations/activity/activity-history.ts'
import { sortActivityByLatestRequest } from '../../operations/activity/activity-log.ts'
import { formatAsSentence } from '../format.ts'
import type { ConsoleAlert } from './console-alert.ts'
import { type ConsoleItem, readConsoleItemFromForm } from './console-item.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  readConsoleActivityOrEmpty,
  stripDefaultOrigin,
} from './console-page.ts'
import { findStandingFailure, hasSucceededSince } from './recorded-failure.ts'
import { findRemedy } from './rejections.ts'

/** Each check reads records, in a fleet from the bucket. The alerts of older items stay unchecked. */
const MAX_CHECKED_ITEMS = 50
/** An outage of the bucket is missing, because the statistics say whether it lasts. */
const STORAGE_CODES = ['STORAGE_FULL', 'STORAGE_FAILED', 'BUCKET_RECORD_INVALID']

/** The alerts for those of the recent rejections whose causes have not ended. */
export async function findItemAlerts(
  context: ConsolePageContext,
  recent: readonly RejectedRequestSummary[],
): Promise<ConsoleAlert[]> {
  const rejections = sortActivityByLatestRequest(recent)
  const storageFailure = rejections.find(({ code }) => STORAGE_CODES.includes(code))
  const failures = rejections.filter(({ code }) => VERIFICATION_ERROR_CODES.some((each) => each === code))
  if (storageFailure === undefined && failures.length === 0) return []
  const { fetches } = (await readConsoleActivityOrEmpty(context)).history
  const latestOfItems = [...Map.groupBy(failures, ({ item }) => item).values()].flatMap((group) => group.slice(0, 1))
  const alerts = await Promise.all([
    storageFailure && checkStorage(context, storageFailure, { fetches }),
    ...latestOfItems.map((latest, index) =>
      index < MAX_CHECKED_ITEMS
        ? checkVerification(context, latest, { rejections: failures, fetches })
        : toVerificationAlert(context, latest),
    ),
  ])
  return alerts.filter((alert) => alert !== undefined)
}

async function checkStorage(
  context: ConsolePageContext,
  failure: RejectedRequestSummary,
  history: Pick<ActivityHistory, 'fetches'>,
): Promise<ConsoleAlert | undefined> {
  const subject = await readItem(context, failure).catch(ignoreMirrorError)
  if (subject && hasSucceededSince(failure, subject, history)) return undefined
  return {
    severity: 'bad',
    title: `Storage failed for ${stripDefaultOrigin(context, failure.item)}`,
    text: `${formatAsSentence(failure.message)} ${findRemedy(context, failure)} Then install or warm the item.`,
    link: { label: 'See item', href: buildConsoleUrl('item', { q: failure.item }) },
  }
}

/** Decides as the item's page does. An item that cannot be checked keeps its alert. */
async function checkVerification(
  context: ConsolePageContext,
  latest: RejectedRequestSummary,
  history: Pick<ActivityHistory, 'rejections' | 'fetches'>,
): Promise<ConsoleAlert | undefined> {
  try {
    const subject = await readItem(context, latest)
    const explanation = await context.operations.explain.explain(subject.address, subject.version)
    const standing = findStandingFailure(explanation, subject, history)
    return standing && toVerificationAlert(context, standing)
  } catch (error) {
    ignoreMirrorError(error)
    return toVerificationAlert(context, latest)
  }
}

function toVerificationAlert(context: ConsolePageContext, failure: RejectedRequestSummary): ConsoleAlert {
  const { item, code } = failure
  const name = stripDefaultOrigin(context, item)
  const link = { label: 'See why', href: buildConsoleUrl('item', { q: item }) }
  if (code !== 'RELEASE_CHANGED') {
    const text = `Clients did not get it. ${findRemedy(context, failure)}`
    return { severity: 'bad', title: `${name} failed verification`, text, link }
  }
  const text = `Clients get only the first copy, as far as it is cached. ${findRemedy(context, failure)}`
  const change = hasGitSourcePrefix(item) ? 'has a moved release tag' : 'was republished with different content'
  return { severity: 'warn', title: `${name} ${change}`, text, link }
}

function readItem(context: ConsolePageContext, { item }: RejectedRequestSummary): Promise<ConsoleItem> {
  return readConsoleItemFromForm(context, new URLSearchParams({ q: item }))
}

function ignoreMirrorError(error: unknown): undefined {
  if (!isMirrorError(error)) throw error
}
