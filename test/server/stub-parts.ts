// Dependencies that do nothing. A test spreads these, and then sets the members that it is about.
import type { CacheInventoryParts } from '../../src/server/cache/inventory/inventory.ts'
import type { JobObserver } from '../../src/server/cache/observer.ts'
import type { AllowedUpstreamSources } from '../../src/server/mirror/upstreams.ts'

const noop = () => undefined
const asyncNoop = async () => undefined

export const STUB_SOURCES: AllowedUpstreamSources = {
  isSealed: () => false,
  canFetch: () => true,
  isPublicOnly: () => false,
  keepsLfsPointers: () => false,
  urlOf: noop,
  parentOf: undefined,
}

export const STUB_INVENTORY_PARTS: Omit<CacheInventoryParts, 'log'> = {
  journal: { async *read() {}, append: asyncNoop, replace: asyncNoop, [Symbol.asyncDispose]: asyncNoop },
  onRemoved: noop,
}

export const STUB_BLOB_HOLD_PARTS = { onDeleted: asyncNoop, onReleased: noop }

export const STUB_LEDGER_PARTS = { damagedPinSets: () => [], onRejected: noop }

export const STUB_HASH_CACHE_PARTS = { isOnDemand: false, hasParent: false, isInUse: () => false }

export const STUB_VERSION_LIST_PARTS = {
  lostItems: undefined,
  uncachedWait: { watch: noop, shouldGiveUp: async () => false },
  onBackOff: noop,
  onList: asyncNoop,
  onResponse: asyncNoop,
}

/** For the caches and services of providers and modules. */
export const STUB_CACHE_PARTS = {
  lostItems: undefined,
  seedArchives: undefined,
  onlyCopies: { isReplaced: async () => false, isSharedReleaseReplaced: async () => false, observeFiles: asyncNoop },
}

export const STUB_ORIGIN_HEALTH_PARTS = { listOtherOrigins: () => [], parentOf: noop, getSigningKeyStatus: noop }

export const STUB_REQUEST_RECORDER_PARTS = {
  history: { ended: noop, repeated: noop },
  isInHouse: () => false,
  countDownloads: () => 0,
}

export const STUB_PIN_SET_PARTS = {
  fleet: undefined,
  replica: undefined,
  repositories: undefined,
  seedArchives: undefined,
  isBanned: () => false,
}

export const STUB_WARMER_PARTS = {
  warmBans: { findBanned: () => undefined, isSealed: false },
  repositories: undefined,
  parentUse: undefined,
  eviction: undefined,
  listRemovedFromBucket: undefined,
  impliesPrograms: false,
  isOwnHost: () => false,
  resolveOrigin: <Host>(host: Host) => host,
  clientView: noop,
  findWarmRole: noop,
  findPolicyView: noop,
  findHiddenReason: asyncNoop,
  pinSets: { putResult: asyncNoop, putFailure: asyncNoop },
}

export const loadStubJobSecrets = async () => ['the secret of the jobs in these tests'] as const

export const STUB_JOB_OBSERVER: JobObserver = { jobStateChanged: noop, jobItemSettled: noop }
