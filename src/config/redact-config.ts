import { redactSecrets, redactUrl } from '../base/redaction.ts'
import { formatVersionConstraint, type VersionConstraint } from '../terraform/protocol/versions/version-constraint.ts'
import { UPSTREAM_URL_KEYS } from './interpolation.ts'
import type { Config } from './schema.ts'

const MASK = '[secret]'
const SECRET_KEYS: readonly string[] = ['token', 'basic', 'clientSecret']

/** The configuration as it may be logged: tokens, passwords and the secret parts of URLs are masked. */
export function redactConfig(config: Config): unknown {
  const fleetKeys: unknown[] = [config.shared?.key, config.shared?.azure?.key]
  return JSON.parse(
    JSON.stringify(config, (key: string, value: unknown) => {
      if (SECRET_KEYS.includes(key) && typeof value === 'string') return MASK
      if (value !== undefined && fleetKeys.includes(value)) return MASK
      if (key === 'linkKey') return MASK
      if (key === 'versions' && Array.isArray(value)) return value.map(describeVersionRule)
      if (typeof value !== 'string') return value
      if (key === 'proxy' && value.includes('@')) return redactUrl(value).replace('//', `//${MASK}@`)
      return UPSTREAM_URL_KEYS.includes(key) ? redactSecrets(value, MASK) : value
    }),
  )
}

function describeVersionRule(rule: { constraint: VersionConstraint }): unknown {
  return { ...rule, constraint: formatVersionConstraint(rule.constraint) }
}
