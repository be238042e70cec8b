import type { MirrorLogEntry } from './mirror.ts'
import type { ReceivedOriginRequest } from './origin-process.ts'

/** A label for each kind of origin request, in the order in which a mirror sends them. */
const ORIGIN_REQUEST_LABELS: Readonly<Record<ReceivedOriginRequest['kind'], string>> = {
  discovery: 'discovery',
  versions: 'version list',
  download: 'download',
  sums: 'SHA256SUMS',
  signature: 'signature',
  archive: 'archive',
  'module-versions': 'module version list',
  'module-download': 'module location',
  git: 'git',
  other: 'something else',
}

/** The log entries for requests of the network mirror protocol. */
export function filterProtocolRequests(entries: readonly MirrorLogEntry[]): MirrorLogEntry[] {
  return entries.filter(({ msg, provider }) => msg === 'request' && provider !== undefined)
}

/** For example, `2 index.json, 2 VERSION.json, …`. */
export function summarizeClientRequests(entries: readonly MirrorLogEntry[]): string {
  return formatCounts(entries.map(getRequestLabel))
}

/** For example, `1 discovery, 2 version list, …`. */
export function summarizeOriginRequests(requests: readonly ReceivedOriginRequest[]): string {
  const kinds = Object.keys(ORIGIN_REQUEST_LABELS) as ReceivedOriginRequest['kind'][]
  const sorted = kinds.flatMap((kind) => requests.filter((request) => request.kind === kind))
  return formatCounts(sorted.map(({ kind }) => ORIGIN_REQUEST_LABELS[kind]))
}

/** For example, `6 hit, 2 stale`. */
export function summarizeCacheOutcomes(entries: readonly MirrorLogEntry[]): string {
  return formatCounts(entries.map(({ outcome }) => outcome ?? 'refused'))
}

function getRequestLabel({ method, route }: MirrorLogEntry): string {
  if (route?.endsWith('/index.json')) return 'index.json'
  if (route?.endsWith('/:version.json')) return 'VERSION.json'
  return method === 'HEAD' ? 'archive (HEAD)' : 'archive'
}

function formatCounts(labels: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const label of labels) counts.set(label, (counts.get(label) ?? 0) + 1)
  return [...counts].map(([label, count]) => `${count} ${label}`).join(', ')
}
