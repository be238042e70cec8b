import prettyBytes from 'pretty-bytes'
import type { ConsoleItem } from './console-item.ts'
import { buildConsoleUrl } from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'

export const verifyItemAction: ItemAction = {
  async describe({ operations }, item) {
    const { replica } = operations
    const { count, bytes, canFetch } = await operations.verify.preview({
      prefix: toNamePrefix(item),
      host: item.cached.origin,
    })
    if (count === 0) {
      const reason =
        replica === undefined
          ? 'It is not cached, so there is nothing to verify.'
          : `The replica ${replica} has no copy to verify. A replica checks an archive when it copies it from the bucket.`
      return { effects: [reason], button: false }
    }
    return {
      effects: [
        `Reads ${formatArchiveCount(count)} (${prettyBytes(bytes)}) again, and compares each with its checksum.`,
        canFetch
          ? 'Fetches damaged files again.'
          : 'This mirror is sealed, so it cannot fetch damaged files again. You would have to import them.',
        replica !== undefined && `Checks only the copies at the replica ${replica}.`,
      ],
      button: 'Verify',
    }
  },
  async run({ operations }, item, _, audit) {
    const { id } = await operations.verify.start({ prefix: toNamePrefix(item), repair: true }, audit)
    return buildConsoleUrl('job', { id })
  },
}

/** The space keeps `aws` from matching `awscc`. */
function toNamePrefix({ name }: ConsoleItem): string {
  return `${name} `
}
