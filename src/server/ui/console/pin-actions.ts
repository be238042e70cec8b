import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { type PinSet, PinSetName } from '../../../admin-api/changes.ts'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import { formatCountWithNoun } from '../format.ts'
import { renderActionResultPage } from './action.ts'
import { buildConsoleUrl, type ConsolePageContext, stripDefaultOrigin } from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'

const MAX_PIN_SETS = 500

export const pinItemAction: ItemAction = {
  describe: async (_, { cached, version, kind }) => ({
    effects: [
      `Protects ${formatArchiveCount(cached.items.length)} (${prettyBytes(cached.size)}) from eviction and purge.`,
      kind !== 'repository' && version === undefined && 'Also protects versions that are cached later.',
    ],
    options: html`<p class="field"><label for="set">Add it to this pin set</label><input type="text" id="set" name="set" value="console" required maxlength="100"></p>`,
    button: 'Pin',
  }),
  async run(context, { name }, form, audit) {
    const { pins } = context.operations
    const set = PinSetName.safeParse(form.get('set')).data
    if (set === undefined)
      throw createInvalidRequestError(['set: expected lowercase letters, digits, dots, dashes and underscores'])
    audit.details.options = { pin: set }
    await pins.edit(set, (items) => [...items, name], audit)
    return renderActionResultPage(
      `Pinned ${stripDefaultOrigin(context, name)}`,
      [`It is in the set “${set}”.`],
      buildConsoleUrl('item', { q: name }),
    )
  },
}

export const unpinItemAction: ItemAction = {
  async describe(context, { name }) {
    const sets = await findPinSetsContaining(context, name)
    if (sets.length === 0)
      return {
        effects: ['No pin set lists exactly this item. Change the set that covers it with “terramirror pin”.'],
        button: false,
      }
    return {
      effects: [
        ...sets.map((set) => `Removes it from the set “${set.name}”.`),
        'It stays cached until it is evicted or purged.',
      ],
      button: 'Unpin',
    }
  },
  async run(context, { name }, _, audit) {
    const { pins } = context.operations
    const sets = await findPinSetsContaining(context, name)
    audit.details.options = { pins: sets.map((set) => set.name) }
    for (const set of sets) {
      if (set.items.length === 1) await pins.delete(set.name, audit)
      else await pins.edit(set.name, (items) => items.filter((item) => item !== name), audit)
    }
    return renderActionResultPage(
      `Unpinned ${stripDefaultOrigin(context, name)}`,
      [`It was removed from ${formatCountWithNoun(sets.length, 'set')}.`],
      buildConsoleUrl('item', { q: name }),
    )
  },
}

async function findPinSetsContaining(
  { operations }: ConsolePageContext,
  name: string,
): Promise<DeepReadonly<PinSet>[]> {
  return (await operations.pins.list({ limit: MAX_PIN_SETS })).items.filter(({ items }) => items.includes(name))
}
