import type { Config } from '../../config/schema.ts'
import type { Policy } from '../policy/policy.ts'

const ALL = { exclude: [] }
const EVERYTHING = { providers: ALL, modules: ALL, git: ALL, programs: ALL }

/**
 * The policies that apply to the callers of a named policy, or to those without one. The global policy allows kinds that
 * it does not mention; a named one hides them.
 */
export function policiesOf(config: Pick<Config, 'policy' | 'policies'>, name: string | undefined): Policy[] {
  const { policy: common } = config
  const own = name === undefined ? undefined : config.policies[name]
  return [
    ...(common ? [{ name: 'policy', ...EVERYTHING, ...common }] : []),
    ...(own ? [{ name: `policies.${name}`, ...own }] : []),
  ]
}
