import { type Needs, startReading } from '../../../src/terraform/hcl/needs.ts'
import { readRoot } from '../../../src/terraform/hcl/root-needs.ts'
import { filesInMemory, SourceTree } from '../../../src/terraform/hcl/source-tree.ts'
import type { Client } from '../../../src/terraform/protocol/client-configuration.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'

/** Texts by path. `#{` stands for the start of an interpolation, which the linter rejects in plain strings. */
export type Files = Readonly<Record<string, string>>

export function interpolated(files: Files): Record<string, string> {
  return Object.fromEntries(Object.entries(files).map(([path, text]) => [path, text.replaceAll('#{', '$' + '{')]))
}

/** A checkout at `/repo`. */
export function treeOf(files: Files, environment: Files = {}): SourceTree {
  const texts = new Map(Object.entries(interpolated(files)))
  return new SourceTree({
    ...filesInMemory(texts),
    exists: (path) => [...texts.keys()].some((each) => `${each}/`.startsWith(`${path}/`)),
    environment: new Map(Object.entries(environment)),
    location: { directory: '/repo', workTree: '/repo' },
  })
}

/** What `init` needs in one directory of these files. */
export async function readNeeds(files: Files, path = '', client: Client = 'terraform'): Promise<Needs> {
  const scan = startReading({ client, defaultOrigin: parseHostname('default.example.test') })
  await readRoot({ tree: treeOf(files), path }, scan)
  return scan.needs
}

/** Each remote call as `SOURCE` or `SOURCE VERSION`. */
export function callsOf(needs: Needs): string[] {
  return runsOf(needs).flatMap(({ calls }) =>
    calls.map(({ source, version }) => (version === undefined ? source : `${source} ${version}`)),
  )
}

/** The requirements of each run of `init`. */
export function runsOf(needs: Needs): Needs[] {
  return [needs, ...needs.separate.flatMap(runsOf)]
}

/** Each problem as `FILE:LINE: REASON`. */
export function problemsOf({ problems }: Needs): string[] {
  return problems.map(({ file, line, reason }) => `${file}:${line}: ${reason}`)
}
