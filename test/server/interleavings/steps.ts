import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { MirrorError } from '../../../src/base/errors.ts'
import { createInternalRequestContext } from '../../../src/server/mirror/request-context.ts'
import type { AuditLog } from '../../../src/server/operations/audit/audit-log.ts'
import { AuditedChange } from '../../../src/server/operations/audit/audited-change.ts'
import { formatItemAddress, type ItemKind, parseFullItemAddress } from '../../../src/terraform/protocol/item-address.ts'
import { parsePlatform } from '../../../src/terraform/protocol/platform.ts'
import { parseVersionOrThrow } from '../../../src/terraform/protocol/versions/version.ts'
import { stubOf } from '../../fixtures/stub.ts'
import { ORIGIN_HOST, SAME_CONTENT_VERSION, VERSION_UNDER_TEST } from './origin.ts'
import type { InMemoryReplica } from './replica.ts'
import { InterleavingEnvironment } from './world.ts'

const never = new AbortController().signal
/** It has no action, so it writes nothing. */
export const silentAudit = new AuditedChange(stubOf<AuditLog>({}), undefined)
const ADDRESSES = { provider: `${ORIGIN_HOST}/acme/widget`, module: `${ORIGIN_HOST}/acme/net/aws` }
/** The item that `fetch`, `import` and `pin` are about. */
export const ITEM_NAME_BY_KIND = {
  provider: `${ADDRESSES.provider} ${VERSION_UNDER_TEST} linux_amd64`,
  module: `${ADDRESSES.module} ${VERSION_UNDER_TEST}`,
}

export function getTestItemVersion({ setup }: InterleavingEnvironment, version = VERSION_UNDER_TEST) {
  return { ...parseFullItemAddress(ADDRESSES[setup.kind]), version: parseVersionOrThrow(version) }
}

/** What clients, operators, origins and time do to a mirror. */
export const INTERLEAVING_STEPS = {
  fetch: (replica, world) => download(replica, getTestItemVersion(world)),
  'fetch another platform': (replica, world) => download(replica, getTestItemVersion(world), 'linux_arm64'),
  'fetch a twin': (replica, world) => download(replica, getTestItemVersion(world, SAME_CONTENT_VERSION)),
  pin: ({ operations }, { setup }) =>
    operations.pins.put('set', { items: [ITEM_NAME_BY_KIND[setup.kind]], lockFiles: [], jobs: [] }, silentAudit),
  purge: ({ operations }, world) =>
    operations.purge.purge(getTestItemVersion(world), { forget: false, audit: silentAudit }),
  forget: ({ operations }, world) =>
    operations.purge.purge(getTestItemVersion(world), { forget: true, audit: silentAudit }),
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
  unpublish: ({ operations }, world) => operations.unpublish.run(getTestItemVersion(world), { forget: false }),
  'unpublish and forget': ({ operations }, world) =>
    operations.unpublish.run(getTestItemVersion(world), { forget: true }),
  sync: async ({ mirror }) => await mirror.fleetStore?.changes.poll(),
  republish: (_, { origin }) => origin.publish(),
  expire: async (_, { clock }) => clock.advance(3_600_000),
  restart: (replica, world) => world.restart(replica),
} satisfies Record<string, (replica: InMemoryReplica, world: InterleavingEnvironment) => Promise<unknown>>

export type InterleavingStepName = keyof typeof INTERLEAVING_STEPS

/** Returns the digest of what a client gets. */
async function download(
  { mirror }: InMemoryReplica,
  id: ReturnType<typeof getTestItemVersion>,
  platform = 'linux_amd64',
) {
  const { providers, modules, view } = mirror
  const { value } = await (id.kind === 'provider'
    ? providers.openArchive(view, { ...id, platform: parsePlatform(platform) }, createInternalRequestContext())
    : modules.openLatestArchive(view, id, createInternalRequestContext()))
  await using blob = value
  return blob.digest
}

function refresh({ operations }: InMemoryReplica, world: InterleavingEnvironment, options: { accept: boolean }) {
  return operations.refresh.refresh(
    { address: formatItemAddress(getTestItemVersion(world)), version: VERSION_UNDER_TEST },
    { ...options, audit: silentAudit },
  )
}

const exportFiles = new Map<string, Buffer>()

/** Has another mirror export what the origin published first. Call it before any step. */
export async function prepareExportFixtures(): Promise<void> {
  for (const kind of ['provider', 'module'] as const) {
    await using world = await InterleavingEnvironment.open({ kind })
    await INTERLEAVING_STEPS.fetch(world.first, world)
    for (const layout of ['export', 'mirror'] as const) {
      const prepared = await world.first.operations.export.prepare({ prefix: '', layout }, never)
      exportFiles.set(`${kind} ${layout}`, await buffer(prepared.archive()))
    }
  }
}

async function importFile({ operations }: InMemoryReplica, kind: ItemKind, layout: 'export' | 'mirror'): Promise<void> {
  const {
    items: [item],
  } = await operations.import.importArchive(Readable.from([exportFiles.get(`${kind} ${layout}`)]), never, {
    layout,
    audit: silentAudit,
  })
  if (item === undefined) throw new Error('the export is empty')
  if (item.code !== undefined) throw new MirrorError(item.code as never, item.reason ?? '', {} as never)
}
