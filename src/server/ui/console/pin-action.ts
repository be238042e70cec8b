import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { PinSetName } from '../../../admin-api/changes.ts'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import { renderActionResultPage } from './action.ts'
import { buildConsoleUrl, stripDefaultOrigin } from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'

const NAME_RULE = 'lowercase letters, digits, dots, dashes and underscores, starting with a letter or digit'

export const pinItemAction: ItemAction = {
  describe: async (_, { cached, version, kind }) => ({
    effects: [
      `Protects ${formatArchiveCount(cached.items.length)} (${prettyBytes(cached.size)}) from eviction and purge.`,
      kind !== 'repository' && version === undefined && 'Also protects versions that are cached later.',
    ],
    options: html`<p class="field"><label for="set">Add it to this pin set</label><input type="text" id="set" name="set" value="console" required maxlength="100" pattern="[a-z0-9][a-z0-9._\\-]*" autocapitalize="none" aria-describedby="set-rule"><small id="set-rule">Use ${NAME_RULE}. A new name creates a set.</small></p>`,
    button: 'Pin',
  }),
  async run(context, { name }, form, audit) {
    const { pins } = context.operations
    const set = PinSetName.safeParse(form.get('set')).data
    if (set === undefined) throw createInvalidRequestError([`set: expected ${NAME_RULE}`])
    audit.details.options = { pin: set }
    let wasListed = false
    const add = (items: readonly string[]) => {
      wasListed = items.includes(name)
      return [...items, name]
    }
    await pins.edit(set, add, audit)
    if (wasListed) audit.details.unchanged = true
    return renderActionResultPage(
      `Pinned ${stripDefaultOrigin(context, name)}`,
      [
        html`It ${wasListed ? 'was already' : 'is now'} in the set <a href="${buildConsoleUrl('pin-set', { name: set })}">${set}</a>.`,
      ],
      buildConsoleUrl('item', { q: name }),
    )
  },
}
