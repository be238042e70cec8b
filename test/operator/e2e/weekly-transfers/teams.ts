import { formatRequiredProviders } from '../../../client/laptop.ts'
import type { Client } from '../../../clients.ts'
import { getGitItemName } from '../../../fixtures/git-testbed.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { formatModuleCalls, type TestModuleCall } from '../../../fixtures/module-client.ts'
import type { SimulatedOrigins } from './simulated-origins.ts'

export interface SimulatedTeam {
  /** Also the name of its pin set. */
  readonly name: string
  readonly client: Client
  readonly platforms: string[]
  roots: SimulatedRootModule[]
  /** Consecutive failures. */
  failedWarms: number
  /** The items of its pin set. */
  pinned: readonly string[]
  /** While it has such an example, the team warms with `--no-strict`. */
  brokenExample?: keyof typeof BROKEN_EXAMPLES | undefined
}

/** A root module. It never changes: a team replaces it instead. */
export interface SimulatedRootModule {
  readonly name: string
  readonly kind: ModuleSourceStyle
  readonly files: Readonly<Record<string, string>>
  /** The branch or moving tag of `stack` that it calls. */
  readonly follows: string | undefined
}

/** A root on one platform, which either works or does not. */
export interface RootOnPlatform {
  readonly name: string
  readonly root: SimulatedRootModule
  readonly client: Client
  readonly platform: string
}

/** A root that a successful `warm --pin` covered. */
export interface PromisedRoot extends RootOnPlatform {
  /** Identifies the commit that the ref which it follows had at the origin during that warm. */
  readonly serial: string | undefined
}

const NET = `${REGISTRY_HOST}/acme/net/aws`
const STACK = `${getGitItemName('stack')}.git`

export const BROKEN_EXAMPLES = {
  'a denied repository': formatModuleCalls({ old: { source: `${getGitItemName('private')}.git?ref=main` } }),
  'a missing version': formatRequiredProviders({ cloud: '0.0.9' }),
}

const CALLS = {
  'version range': () => ({ source: NET, version: '~> 1.0' }),
  'exact version': (internet) => ({ source: NET, version: internet.newest('net') }),
  branch: ({ feature }) => ({ source: `${STACK}?ref=${feature}`, follows: feature }),
  'default branch': () => ({ source: STACK, follows: 'main' }),
  'moving tag': () => ({ source: `${STACK}?ref=v1`, follows: 'v1' }),
  'release tag': (internet) => ({ source: `${STACK}?ref=v${internet.newest('stack')}` }),
  commit: ({ featureCommit }) => ({ source: `${STACK}?ref=${featureCommit}` }),
  directory: () => ({ source: `${STACK}//modules/db?ref=main`, follows: 'main' }),
} satisfies Record<string, (internet: SimulatedOrigins) => TestModuleCall & { follows?: string }>

export type ModuleSourceStyle = keyof typeof CALLS
export const MODULE_SOURCE_STYLES = Object.keys(CALLS) as ModuleSourceStyle[]

/** Every other root locks its own provider. */
export function generateRootModule(
  number: number,
  kind: ModuleSourceStyle,
  internet: SimulatedOrigins,
): SimulatedRootModule {
  const call: TestModuleCall & { follows?: string } = CALLS[kind](internet)
  const lockFile = `provider "${REGISTRY_HOST}/acme/cloud" {\n  version = "${internet.newest('cloud')}"\n}\n`
  const files = {
    'main.tf': formatRequiredProviders({ cloud: '~> 1.0' }) + formatModuleCalls({ outer: call }),
    ...(number % 2 === 0 && { '.terraform.lock.hcl': lockFile }),
  }
  return { name: `root${number}`, kind, files, follows: call.follows }
}

export function listRootsOnPlatforms({ name, roots, platforms, client }: SimulatedTeam): RootOnPlatform[] {
  return roots.flatMap((root) =>
    platforms.map((platform) => ({ name: `${name}/${root.name} on ${platform}`, root, client, platform })),
  )
}
