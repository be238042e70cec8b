import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { MirrorError } from '../../../src/base/errors.ts'
import { ownCall } from '../../../src/server/mirror/call.ts'
import { formatItemAddress, type ItemKind, parseFullAddress } from '../../../src/terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { assertVersion } from '../../../src/terraform/protocol/versions/version.ts'
import { HOST, TWIN, VERSION } from './origin.ts'
import type { Replica } from './replica.ts'
import { World } from './world.ts'

const never = new AbortController().signal
const ADDRESSES = { provider: `${HOST}/acme/widget`, module: `${HOST}/acme/net/aws` }
/** The item that `fetch`, `import` and `pin` are about. */
export const ITEMS = {
  provider: `${ADDRESSES.provider} ${VERSION} linux_amd64`,
  module: `${ADDRESSES.module} ${VERSION}`,
}

export function versionOf({ setup }: World, version = VERSION) {
  return { ...parseFullAddress(ADDRESSES[setup.kind]), version: assertVersion(version) }
}

/** What clients, operators, origins and time do to a mirror. */
export const STEPS = {
  fetch: (replica, world) => download(replica, versionOf(world)),
  'fetch another platform': (replica, world) => download(replica, versionOf(world), 'linux_arm64'),
  'fetch a twin': (replica, world) => download(replica, versionOf(world, TWIN)),
  pin: ({ operations }, { setup }) =>
    operations.pins.put('set', { items: [ITEMS[setup.kind]], lockFiles: [], jobs: [] }),
  purge: ({ operations }, world) => operations.purge.purge(versionOf(world), { forget: false }),
  forget: ({ operations }, world) => operations.purge.purge(versionOf(world), { forget: true }),
  refresh: (replica, world) => refresh(replica, world, { accept: false }),
  accept: (replica, world) => refresh(replica, world, { accept: true }),
  evict: ({ evict }) => evict({ urgent: true, bytes: Infinity }),
  async sweep({ mirror, evict }) {
    await mirror.inventory.reconcile(never)
    await evict({ urgent: false, bytes: 1 })
    await mirror.fleet?.maintain(never)
  },
  import: (replica, { setup }) => importFile(replica, setup.kind, 'export'),
  'import a directory': (replica, { setup }) => importFile(replica, setup.kind, 'mirror'),
  unpublish: ({ operations }, world) => operations.unpublish.run(versionOf(world), { forget: false }),
  'unpublish and forget': ({ operations }, world) => operations.unpublish.run(versionOf(world), { forget: true }),
  sync: async ({ mirror }) => await mirror.sharedStore?.changes.poll(),
  republish: (_, { origin }) => origin.publish(),
  expire: async (_, { clock }) => clock.advance(3_600_000),
  restart: (replica, world) => world.restart(replica),
} satisfies Record<string, (replica: Replica, world: World) => Promise<unknown>>

export type Step = keyof typeof STEPS

/** Returns the digest of what a client gets. */
async function download({ mirror }: Replica, id: ReturnType<typeof versionOf>, platform = 'linux_amd64') {
  const { providers, modules, view } = mirror
  const { value } = await (id.kind === 'provider'
    ? providers.openArchive(view, { ...id, platform: parsePlatform(platform) }, ownCall())
    : modules.openLatestArchive(view, id, ownCall()))
  await using blob = value
  return blob.digest
}

function refresh({ operations }: Replica, world: World, options: { accept: boolean }) {
  return operations.refresh.refresh({ address: formatItemAddress(versionOf(world)), version: VERSION }, options)
}

const exportFiles = new Map<string, Buffer>()

/** Has another mirror export what the origin published first. Call it before any step. */
export async function prepareExports(): Promise<void> {
  for (const kind of ['provider', 'module'] as const) {
    await using world = await World.open({ kind })
    await STEPS.fetch(world.first, world)
    for (const layout of ['export', 'mirror'] as const) {
      const prepared = await world.first.operations.export.prepare({ prefix: '', layout }, never)
      exportFiles.set(`${kind} ${layout}`, await buffer(prepared.archive()))
    }
  }
}

async function importFile({ operations }: Replica, kind: ItemKind, layout: 'export' | 'mirror'): Promise<void> {
  const {
    items: [item],
  } = await operations.import.importArchive(Readable.from([exportFiles.get(`${kind} ${layout}`)]), never, { layout })
  if (item === undefined) throw new Error('the export is empty')
  if (item.code !== undefined) throw new MirrorError(item.code as never, item.reason ?? '', {} as never)
}
