import { hasErrorCode } from '../../../base/errors.ts'
import { toChangedRefreshResult } from '../../operations/refresh/changed-result.ts'
import type { HtmlContent } from '../elements.ts'
import { renderActionResultPage, renderCheckbox } from './action.ts'
import type { ConsoleItem } from './console-item.ts'
import { buildConsoleUrl, type ConsolePageContext, stripDefaultOrigin } from './console-page.ts'
import type { ItemAction } from './item-action.ts'
import { renderLogMessageAsHtml } from './message.ts'
import { describeAcceptConsequence, listRefreshEffects } from './refresh-effects.ts'

export const refreshItemAction: ItemAction = {
  usesRef: true,
  async describe({ catalog }, subject) {
    if (catalog.isSealed(subject.cached)) {
      const effects = ['This mirror is sealed, so it contacts no origin. To update the item, import a newer export.']
      return { effects, button: false }
    }
    return { ...describeRefresh(subject), button: 'Refresh' }
  },
  async run(context, subject, form, audit) {
    const version = subject.version ?? subject.ref
    const request = { address: subject.address, ...(version && { version }) }
    const name = stripDefaultOrigin(context, subject.nameWithRef)
    const back = buildConsoleUrl('item', { q: subject.nameWithRef })
    try {
      const options = { accept: form.has('accept'), offer: form.get('shown') ?? undefined, audit }
      const result = await context.operations.refresh.refresh(request, options)
      return renderActionResultPage(`Refreshed ${name}`, listRefreshEffects(context, subject, result), back)
    } catch (error) {
      const { title, effects } = explainFailure(context, subject, error)
      const { status } = context.report(error)
      const hasChangedAgain = form.has('shown') && hasErrorCode(error, 'ACCEPT_REQUIRED')
      if (hasChangedAgain) effects.unshift('It has changed again since you compared it.')
      return { ...renderActionResultPage(`${name} ${title}`, effects, back), status }
    }
  },
}

function describeRefresh({ kind, version, ref, cached: { origin } }: ConsoleItem) {
  const offerAccept = (label: string) => renderCheckbox('accept', label, describeAcceptConsequence(kind))
  if (kind === 'repository') {
    return {
      effects: [
        `Requests the branches and tags from ${origin} again.`,
        'Branches follow the origin. If a release tag was moved, you see both commits and can accept the move.',
      ],
      options: ref !== undefined && offerAccept(`Accept the move if the origin has moved ${ref}`),
    }
  }
  if (version === undefined)
    return { effects: [`Requests the list of versions from ${origin} again.`, 'Cached files stay as they are.'] }
  return {
    effects: [
      `Requests it from ${origin} again.`,
      'If the origin has different files, you see both checksums and can accept the change.',
    ],
    options: offerAccept('Replace the cached files if the origin has different files'),
  }
}

/** @throws `error`, unless it is a finding of the refresh */
function explainFailure(
  context: ConsolePageContext,
  subject: ConsoleItem,
  error: unknown,
): { title: string; effects: HtmlContent[] } {
  if (hasErrorCode(error, 'ACCEPT_REQUIRED')) {
    const effects = listRefreshEffects(context, subject, toChangedRefreshResult(error))
    // The checksums of a module are those of the mirror's own archive, which its publisher does not know.
    const source = subject.kind === 'module' && renderLogMessageAsHtml(error.message)
    const isDeleted = error.fields.frozenTags?.some(({ to }) => to === null)
    return { title: isDeleted ? 'was deleted at its origin' : 'was not replaced', effects: [source, ...effects] }
  }
  if (!hasErrorCode(error, 'ITEM_NOT_FOUND')) throw error
  return {
    title: 'is not cached',
    effects: ['There is nothing to refresh. The mirror fetches it from the origin when a client requests it.'],
  }
}
