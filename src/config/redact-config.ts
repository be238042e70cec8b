import { formatVersionConstraint, type VersionConstraint } from '../terraform/protocol/versions/version-constraint.ts'
import type { Config } from './schema.ts'

const MASK = '[secret]'
const SECRET_KEYS: readonly string[] = ['token', 'basic', 'clientSecret']

/** The configuration as it may be logged: tokens, passwords and the proxy's user-info are masked. */
export function redactConfig(config: Config): unknown {
  return JSON.parse(
    JSON.stringify(config, (key: string, value: unknown) => {
      if (SECRET_KEYS.includes(key) && typeof value === 'string') return MASK
      if (value !== undefined && value === config.shared?.key) return MASK
      if (key === 'linkKey') return MASK
      if (key === 'versions' && Array.isArray(value)) return value.map(describeVersionRule)
      if (key === 'proxy' && typeof value === 'string') return maskUserInfo(value)
      return value
    }),
  )
}

function describeVersionRule({ pattern, constraint }: { pattern: string; constraint: VersionConstraint }): unknown {
  return { pattern, constraint: formatVersionConstraint(constraint) }
}

function maskUserInfo(text: string): string {
  const url = URL.parse(text)
  if (url === null || (url.username === '' && url.password === '')) return text
  return `${url.protocol}//${MASK}@${url.host}${url.pathname}`
}
