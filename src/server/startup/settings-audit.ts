import { createHmac, randomUUID } from 'node:crypto'
import { inspect } from 'node:util'
import { z } from 'zod'
import { listChangedSettings } from '../../config/reloadable.ts'
import { AuditedChange } from '../operations/audit/audited-change.ts'
import type { AssembledMirror } from './assemble-mirror.ts'

const KEY = ['settings']
const WHOLE = { depth: null, maxArrayLength: null, maxStringLength: null, sorted: true }
/** A salted digest for each setting, down to the second level. It is as private as the admin token beside it. */
const Fingerprint = z.object({ salt: z.string(), version: z.string(), settings: z.record(z.string(), z.unknown()) })

/**
 * Writes an audit entry that names the settings in effect that differ from those of the last call, also in an earlier
 * process. The first start has nothing to compare. Never rejects.
 */
export async function auditChangedSettings(
  { config, state, audit, version, log }: AssembledMirror,
  cause: 'restart' | 'reload',
): Promise<void> {
  try {
    const before = Fingerprint.safeParse(await state.records.get(KEY)).data
    const salt = before?.salt ?? randomUUID()
    const digest = (value: unknown) => createHmac('sha256', salt).update(inspect(value, WHOLE)).digest('base64url')
    const settings = mapValues(config, (value) => (value instanceof Object ? mapValues(value, digest) : digest(value)))
    const changed = listChangedSettings(before?.settings ?? settings, settings)
    if (changed.length > 0) {
      const change = new AuditedChange(audit, 'configure')
      change.target = changed.join(', ')
      // Another release may have other defaults.
      change.details.options = { cause, ...(before && before.version !== version && { upgradeFrom: before.version }) }
      await change.end({ result: 'done' })
    }
    if (changed.length > 0 || before?.version !== version) await state.records.put(KEY, { salt, version, settings })
  } catch (err) {
    log.warn({ err }, 'could not record changed settings in the audit log; the next start or reload tries again')
  }
}

/** Leaves out undefined values, as JSON does. */
function mapValues(object: object, map: (value: unknown) => unknown): Record<string, unknown> {
  const entries = Object.entries(object).filter(([, value]) => value !== undefined)
  return Object.fromEntries(entries.map(([key, value]) => [key, map(value)]))
}
