import { posix } from 'node:path'
import { formatRequiredProviders, LOCK_FILE } from '../../../client/laptop.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, type TestModuleCall } from '../../../fixtures/module-client.ts'
import type { FaultMatcher } from '../../../fixtures/origin/fault.ts'
import { createSeededRandom, type SeededRandom } from '../../../server/chaos/random.ts'
import { LABEL, NET, STACK } from './releases.ts'

export const FORMS = ['command', 'configuration', 'configurationRoots', 'names', 'lock files'] as const
type Form = (typeof FORMS)[number]

export const EVENTS = ['release', 'moved tag', 'republished version', 'outage', 'small cache', 'parent'] as const
type Event = (typeof EVENTS)[number]

/** Consecutive seeds take these and the forms in turn. The two lengths are coprime, so every pair comes up. */
const MAIN_EVENTS: readonly Event[][] = [
  [],
  ['release'],
  ['moved tag'],
  ['republished version'],
  ['release', 'outage'],
  ['release', 'outage', 'parent'],
  ['small cache'],
]

const CONSTRAINTS = ['1.0.0', '1.1.0', '~> 1.1.0', '~> 1.0', '>= 1.0.0']
const GIT_QUERIES = ['', '?ref=main', '?ref=v1', '?ref=v1.0.0', '?ref=v1.1.0', '?ref=v1.1.0', '?ref=v1.1.0']
const LOCK_HEADER = '# This file is maintained automatically by "terraform init".\n'

export interface Root {
  readonly path: string
  /** Constraints by name. */
  readonly providers: Record<string, string>
  readonly calls: Record<string, TestModuleCall>
  /** By path from the top of the checkout. */
  readonly files: Record<string, string>
}

export type Scenario = ReturnType<typeof generateScenario>

/** Makes every choice of a round in advance, so that a seed means the same whatever the mirror does. */
export function generateScenario(seed: number) {
  const random = createSeededRandom(seed)
  const { pick, chance } = random
  const form = FORMS[seed % FORMS.length] as Form
  const mainEvents = MAIN_EVENTS[seed % MAIN_EVENTS.length] as Event[]
  const events = EVENTS.filter((event) => mainEvents.includes(event) || chance(event === 'parent' ? 0.3 : 0.1))
  const layouts = [[''], ['', 'prod'], ...(form === 'configuration' ? [] : [['envs/dev', 'envs/prod']])]
  return {
    form,
    events,
    client: seed % 2 === 0 ? 'terraform' : 'tofu',
    roots: pick(layouts).map((path) => generateRoot(path, form, random)),
    nestedCalls: { ...(chance(0.5) && { label: { source: LABEL, version: pick(CONSTRAINTS) } }) },
    isPinned: chance(0.5),
    /** Whether the mirror's operator runs `refresh` after a release has changed. */
    isChangeChecked: chance(0.75),
    isChangeAcceptedByParent: chance(0.75),
    /** A parent cannot know of an outage while its version lists are fresh. */
    minutesBetweenWarms: pick(events.includes('outage') ? [10, 1_440] : [1, 10, 1_440]),
    failingRequests: pick<FaultMatcher>([{}, {}, { kind: 'git' }, { kind: ['versions', 'module-versions'] }]),
    /** The part of a small cache that the items of the first warm take. */
    cacheFill: pick([0.6, 0.92, 0.97, 0.97, 1.05]),
  }
}

/** Uses only what the form can express: a lock file has no modules, and names do not constrain each other. */
function generateRoot(path: string, form: Form, { pick, chance }: SeededRandom): Root {
  const hasModules = form !== 'lock files'
  const isLocked = form === 'lock files' || (form !== 'names' && chance(0.4))
  const providers = {
    cloud: isLocked ? '~> 1.0' : pick(CONSTRAINTS),
    ...(form !== 'names' && chance(0.4) && { time: '< 1.2.0' }),
  }
  const gitSource = `${STACK}.git${pick(['', '//db'])}${pick(GIT_QUERIES)}`
  const calls = {
    ...(hasModules && chance(0.5) && { net: { source: NET, version: pick(CONSTRAINTS) } }),
    ...(hasModules && chance(0.7) && { stack: { source: gitSource } }),
  }
  const locks = Object.keys(providers).map(
    (name) => `provider "${REGISTRY_HOST}/acme/${name}" {\n  version = "${pick(['1.0.0', '1.1.0'])}"\n}\n`,
  )
  const hasLocalModule = chance(0.3)
  const ownCalls = hasLocalModule ? { local: { source: './local' } } : calls
  const files = {
    [posix.join(path, 'main.tf')]: formatRequiredProviders(providers) + formatModuleCalls(ownCalls),
    ...(hasLocalModule && { [posix.join(path, 'local/main.tf')]: formatModuleCalls(calls) }),
    ...(isLocked && { [posix.join(path, LOCK_FILE)]: LOCK_HEADER + locks.join('') }),
  }
  return { path, providers, calls, files }
}

export function collectFiles(roots: readonly Root[]): Record<string, string> {
  return Object.assign({}, ...roots.map(({ files }) => files))
}
