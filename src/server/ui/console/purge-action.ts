import prettyBytes from 'pretty-bytes'
import { parseFullItemAddress } from '../../../terraform/protocol/item-address.ts'
import { parseRepositoryFromGitSource } from '../../../terraform/protocol/repository-address.ts'
import { formatCountWithNoun, formatRelativeTime } from '../format.ts'
import { renderActionResultPage, renderCheckbox } from './action.ts'
import { buildConsoleUrl, stripDefaultOrigin } from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'

export const purgeItemAction: ItemAction = {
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
