import { renderActionResultPage, renderCheckbox } from './action.ts'
import { buildConsoleUrl, stripDefaultOrigin } from './console-page.ts'
import type { ItemAction } from './item-action.ts'

export const refreshItemAction: ItemAction = {
  async describe(_, { cached, version, kind }) {
    const isWhole = version === undefined && kind !== 'repository'
    return {
      effects: [
        `Requests ${isWhole ? 'the list of versions' : 'it'} from ${cached.origin} again.`,
        'Cached files stay as they are, unless you replace them.',
      ],
      options:
        !isWhole &&
        cached.items.length > 0 &&
        renderCheckbox(
          'accept',
          'Replace the cached files if the origin has different files',
          'Clients whose lock files have the original checksums will then fail.',
        ),
      button: 'Refresh',
    }
  },
  async run(context, { address, version, name }, form, audit) {
    const request = { address, ...(version && { version }) }
    const { outcome, added, changes } = await context.operations.refresh.refresh(request, {
      accept: form.has('accept'),
      audit,
    })
    const outcomeMessages = {
      unchanged: 'Nothing has changed.',
      grown: 'The origin has new versions or platforms.',
      changed: 'The origin has different files.',
      replaced: 'The cached files were replaced.',
    }
    const effects = [
      outcomeMessages[outcome],
      added.length > 0 && `New: ${added.join(', ')}.`,
      ...changes.map(({ filename }) => `Changed: ${filename}`),
    ]
    return renderActionResultPage(
      `Refreshed ${stripDefaultOrigin(context, name)}`,
      effects,
      buildConsoleUrl('item', { q: name }),
    )
  },
}
