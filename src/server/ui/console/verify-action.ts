import prettyBytes from 'pretty-bytes'
import { buildConsoleUrl } from './console-page.ts'
import { formatArchiveCount, type ItemAction } from './item-action.ts'

export const verifyItemAction: ItemAction = {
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
