import { requireProviders } from '../../../client/laptop.ts'
import type { Client } from '../../../clients.ts'
import { itemOf } from '../../../fixtures/git-stage.ts'
import { HOST } from '../../../fixtures/mirror-workspace.ts'
import { type ModuleCall, moduleCalls } from '../../../fixtures/module-client.ts'
import type { Internet } from './internet.ts'

export interface Team {
  /** Also the name of its pin set. */
  readonly name: string
  readonly client: Client
  readonly platforms: string[]
  roots: Root[]
  /** Consecutive failures. */
  failedWarms: number
  /** The items of its pin set. */
  pinned: readonly string[]
}

/** A root module. It never changes: a team replaces it instead. */
export interface Root {
  readonly name: string
  readonly kind: RootKind
  readonly files: Readonly<Record<string, string>>
  /** The branch or moving tag of `stack` that it calls. */
  readonly follows: string | undefined
}

/** A root on one platform, which either works or does not. */
export interface Use {
  readonly name: string
  readonly root: Root
  readonly client: Client
  readonly platform: string
}

const NET = `${HOST}/acme/net/aws`
const STACK = `${itemOf('stack')}.git`

const CALLS = {
  'version range': () => ({ source: NET, version: '~> 1.0' }),
  'exact version': (internet) => ({ source: NET, version: internet.newest('net') }),
  branch: ({ feature }) => ({ source: `${STACK}?ref=${feature}`, follows: feature }),
  'default branch': () => ({ source: STACK, follows: 'main' }),
  'moving tag': () => ({ source: `${STACK}?ref=v1`, follows: 'v1' }),
  'release tag': (internet) => ({ source: `${STACK}?ref=v${internet.newest('stack')}` }),
  commit: ({ featureCommit }) => ({ source: `${STACK}?ref=${featureCommit}` }),
  directory: () => ({ source: `${STACK}//modules/db?ref=main`, follows: 'main' }),
} satisfies Record<string, (internet: Internet) => ModuleCall & { follows?: string }>

export type RootKind = keyof typeof CALLS
export const ROOT_KINDS = Object.keys(CALLS) as RootKind[]

/** Every other root locks its own provider. */
export function writeRoot(number: number, kind: RootKind, internet: Internet): Root {
  const call: ModuleCall & { follows?: string } = CALLS[kind](internet)
  const lockFile = `provider "${HOST}/acme/cloud" {\n  version = "${internet.newest('cloud')}"\n}\n`
  const files = {
    'main.tf': requireProviders({ cloud: '~> 1.0' }) + moduleCalls({ outer: call }),
    ...(number % 2 === 0 && { '.terraform.lock.hcl': lockFile }),
  }
  return { name: `root${number}`, kind, files, follows: call.follows }
}

export function listUses({ name, roots, platforms, client }: Team): Use[] {
  return roots.flatMap((root) =>
    platforms.map((platform) => ({ name: `${name}/${root.name} on ${platform}`, root, client, platform })),
  )
}
