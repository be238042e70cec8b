import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { type PinSet, PinSetName } from '../../../admin-api/changes.ts'
import type { DeepReadonly } from '../../../admin-api/common.ts'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { createInvalidRequestError } from '../../admin/request-problems.ts'
import type { AuditedChange } from '../../operations/audit/audited-change.ts'
import { formatCountWithNoun, formatRelativeTime } from '../format.ts'
import {
  type ConfirmationPageOptions,
  type ConsoleAction,
  renderActionResultPage,
  renderCheckbox,
  renderConfirmationPage,
} from './action.ts'
import { type ConsoleItem, readConsoleItemFromForm } from './console-item.ts'
import {
  buildConsoleUrl,
  type ConsolePageContext,
  type RenderedConsolePage,
  stripDefaultOrigin,
} from './console-page.ts'

const MAX_PIN_SETS = 500

interface ItemAction {
  readonly describe: (
    context: ConsolePageContext,
    subject: ConsoleItem,
  ) => Promise<Pick<ConfirmationPageOptions, 'effects' | 'options' | 'button' | 'isDangerous'>>
  readonly run: (
    context: ConsolePageContext,
    subject: ConsoleItem,
    form: URLSearchParams,
    audit: AuditedChange,
  ) => Promise<RenderedConsolePage | string>
}

const verify: ItemAction = {
  describe: async ({ operations }, { cached }) => ({
    effects: [
      `Reads ${formatArchiveCount(cached.items.length)} (${prettyBytes(cached.size)}) again, and compares each with its checksum.`,
      'Fetches damaged files again.',
      operations.replica !== undefined && 'Checks only the copies at the replica that runs the job.',
    ],
    button: cached.items.length > 0 && 'Verify',
  }),
  async run({ operations }, { name, kind, version }, _, audit) {
    // The space keeps `aws` from matching `awscc`, and 1.0.1 from matching 1.0.10.
    const prefix = kind === 'module' && version !== undefined ? name : `${name} `
    return buildConsoleUrl('job', { id: (await operations.verify.start({ prefix, repair: true }, audit)).id })
  },
}

const refresh: ItemAction = {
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

const pin: ItemAction = {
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

const unpin: ItemAction = {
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

const purge: ItemAction = {
  async describe({ catalog, operations, now }, { cached, address }) {
    const { items, size, hits, lastUsedAt } = catalog.buildEntry(
      address,
      cached.items.filter((item) => !catalog.isPinned(item)),
    )
    const pinned = cached.items.length - items.length
    return {
      effects: [
        `Deletes ${formatArchiveCount(items.length)} (${prettyBytes(size)})${operations.replica === undefined ? '' : ' from the bucket and all replicas'}.`,
        pinned > 0 && `Keeps ${formatCountWithNoun(pinned, 'pinned archive')}.`,
        hits > 0 &&
          `Clients downloaded them ${formatCountWithNoun(hits, 'time')}. They were last used ${formatRelativeTime(lastUsedAt, now).toLowerCase()}.`,
        catalog.isSealed(cached)
          ? 'This mirror is sealed, so clients cannot get them until you import them again.'
          : 'The next client waits until they are fetched again.',
      ],
      options: renderCheckbox(
        'forget',
        'Forget the checksums too',
        'The mirror then accepts whatever files the origin has next time.',
      ),
      button: items.length > 0 && `Purge ${formatArchiveCount(items.length)}`,
      isDangerous: true,
    }
  },
  async run(context, { kind, address, version, name }, form, audit) {
    const { repositories, purge } = context.operations
    const options = { forget: form.has('forget'), audit }
    const { removed, pinned, bytes } = await (kind === 'repository'
      ? repositories.purge(parseRepositoryFromGitSource(address), options)
      : purge.purge({ ...parseFullItemAddress(address), version }, options))
    const effects = [
      `Deleted ${formatArchiveCount(removed.length)} and freed ${prettyBytes(bytes)}.`,
      pinned.length > 0 && `Kept ${formatCountWithNoun(pinned.length, 'pinned archive')}.`,
    ]
    return renderActionResultPage(
      `Purged ${stripDefaultOrigin(context, name)}`,
      effects,
      buildConsoleUrl('item', { q: name }),
    )
  },
}

/** What operators can do with an item, by the path of each action. */
export const CONSOLE_ITEM_ACTIONS = Object.fromEntries(
  Object.entries({ verify, refresh, pin, unpin, purge }).map(([action, { describe, run }]): [string, ConsoleAction] => [
    action,
    {
      auditName: action,
      async preview(context, form) {
        const subject = await readConsoleItemFromForm(context, form)
        const title = `${action[0]?.toUpperCase()}${action.slice(1)} ${stripDefaultOrigin(context, subject.name)}?`
        const back = buildConsoleUrl('item', { q: subject.name })
        return renderConfirmationPage(context, {
          ...(await describe(context, subject)),
          title,
          action,
          fields: [['q', subject.name]],
          back,
        })
      },
      async run(context, form, change) {
        const subject = await readConsoleItemFromForm(context, form)
        await change.begin(subject.name, {
          accept: form.has('accept') || undefined,
          forget: form.has('forget') || undefined,
        })
        return await run(context, subject, form, change)
      },
    },
  ]),
)

async function findPinSetsContaining(
  { operations }: ConsolePageContext,
  name: string,
): Promise<DeepReadonly<PinSet>[]> {
  return (await operations.pins.list({ limit: MAX_PIN_SETS })).items.filter(({ items }) => items.includes(name))
}

function formatArchiveCount(count: number): string {
  return formatCountWithNoun(count, 'archive')
}
