import { dirname } from 'node:path'
import { createLog } from '../../../src/base/log.ts'
import { loadConfig } from '../../../src/config/load.ts'
import { startServer } from '../../../src/server/startup/server.ts'
import { type DiskFault, installDiskFaults, setDiskFault } from './disk-fault.ts'

/**
 * A mirror process that a test controls: `node --expose-gc test/server/chaos/mirror-process.ts CONFIG AHEAD_MS`.
 * Messages set its clock and disk faults, and are acknowledged once they take effect. After `stop`, nothing keeps it
 * alive, so it exits. It also exits when its parent is gone, but ignores Ctrl+C, which reaches both.
 */

export type MirrorProcessCommand =
  | { readonly order: 'clock'; readonly aheadMs: number }
  | { readonly order: 'disk'; readonly fault: DiskFault }
  | { readonly order: 'usage' }
  | { readonly order: 'stop'; readonly graceMs: number }

/** How much the process uses, after a garbage collection. */
export interface ProcessResourceUsage {
  readonly heapBytes: number
  readonly externalBytes: number
  readonly rssBytes: number
  /** The handles that keep the process alive, such as `Timeout`, with one entry per handle. */
  readonly resources: readonly string[]
}

const [configFile = '', startAheadMs = '0'] = process.argv.slice(2)
let aheadMs = Number(startAheadMs)

let stopping = false

process.on('SIGINT', () => undefined)
process.once('disconnect', () => !stopping && process.exit(1))
await installDiskFaults()
const config = await loadConfig({ file: configFile, set: [], cwd: dirname(configFile), env: {} })
const server = await startServer({
  config,
  version: '0.0.0-chaos',
  log: createLog(config.log, process.stderr),
  now: () => Date.now() + aheadMs,
})
process.on('message', (message: { id: number } & MirrorProcessCommand) => {
  void execute(message).then((result) => {
    process.send?.({ id: message.id, result })
    if (message.order === 'stop') process.disconnect()
  })
})
process.send?.({ url: server.url, caFile: server.caFile })

async function execute(message: MirrorProcessCommand): Promise<unknown> {
  switch (message.order) {
    case 'clock':
      aheadMs = message.aheadMs
      return undefined
    case 'disk':
      setDiskFault(message.fault)
      return undefined
    case 'usage':
      return usage()
    case 'stop':
      stopping = true
      return server.close(message.graceMs)
  }
}

function usage(): ProcessResourceUsage {
  globalThis.gc?.()
  const { heapUsed, external, rss } = process.memoryUsage()
  return {
    heapBytes: heapUsed,
    externalBytes: external,
    rssBytes: rss,
    resources: process.getActiveResourcesInfo().sort(),
  }
}
