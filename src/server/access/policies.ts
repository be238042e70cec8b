import type { Config } from '../../config/schema.ts'
import type { Policy } from '../policy/policy.ts'

const ALL = { exclude: [] }
const EVERYTHING = { providers: ALL, modules: ALL, git: ALL, programs: ALL }

/**
 * The policies that apply to callers with the named policy, or to callers without one. The global policy allows the
 * kinds that it does not mention. A named policy hides them.
 */
export function getApplicablePolicies(config: Pick<Config, 'policy' | 'policies'>, name: string | undefined): Policy[] {
  const { policy: globalPolicy } = config
  const own = name === undefined ? undefined : config.policies[name]
  return [
    ...(globalPolicy ? [{ name: 'policy', ...EVERYTHING, ...globalPolicy }] : []),
    ...(own ? [{ name: `policies.${name}`, ...own }] : []),
  ]
}
