import { Option } from 'commander'
import { formatAge } from '../../command-line/terminal/age.ts'
import { note } from '../../command-line/terminal/output.ts'

/** A large bucket is listed only every few minutes. */
const NOTABLE_AGE_MS = 60_000

export interface FleetOption {
  readonly fleet: boolean
}

/** `--fleet`, for commands that show one replica by default. */
export function fleetOption(): Option {
  return new Option('--fleet', 'cover the whole fleet, not only this replica').default(false)
}

/** The `scope` of a query. Undefined by default, so that older mirrors accept the request. */
export function scopeOf({ fleet }: FleetOption): 'fleet' | undefined {
  return fleet ? 'fleet' : undefined
}

export function noteIndexAge(indexedAt: string | undefined): void {
  if (indexedAt !== undefined && Date.now() - Date.parse(indexedAt) > NOTABLE_AGE_MS)
    note(`the bucket was listed ${formatAge(indexedAt)}; newer changes may be missing`)
}
