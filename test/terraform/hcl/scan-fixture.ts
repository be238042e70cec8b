import { createRequirementScan, type InitRequirements } from '../../../src/terraform/hcl/requirement-scan.ts'
import { scanRootRequirements } from '../../../src/terraform/hcl/root-requirements.ts'
import {
  createInMemorySourceFileSystem,
  isBelowSourceTreePath,
  SourceTree,
} from '../../../src/terraform/hcl/source-tree.ts'
import type { TerraformOrTofu } from '../../../src/terraform/protocol/client-configuration.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'

/** Texts by path. `#{` stands for the start of an interpolation, which the linter rejects in plain strings. */
export type HclFilesByPath = Readonly<Record<string, string>>

export function expandInterpolationMarkers(files: HclFilesByPath): Record<string, string> {
  return Object.fromEntries(Object.entries(files).map(([path, text]) => [path, text.replaceAll('#{', '$' + '{')]))
}

/** A checkout at `/repo`. */
export function createTestSourceTree(files: HclFilesByPath, environment: HclFilesByPath = {}): SourceTree {
  const texts = new Map(Object.entries(expandInterpolationMarkers(files)))
  return new SourceTree({
    ...createInMemorySourceFileSystem(texts),
    exists: (path) => [...texts.keys()].some((each) => `${each}/`.startsWith(`${path}/`)),
    hasEntries: (directory) => [...texts.keys()].some((each) => isBelowSourceTreePath(directory, each)),
    environment: new Map(Object.entries(environment)),
    location: { directory: '/repo', workTree: '/repo' },
  })
}

/** What `init` needs in one directory of these files. */
export async function scanRequirements(
  files: HclFilesByPath,
  path = '',
  client: TerraformOrTofu = 'terraform',
): Promise<InitRequirements> {
  const scan = createRequirementScan({ client, defaultOrigin: parseHostname('default.example.test') })
  await scanRootRequirements({ tree: createTestSourceTree(files), path }, scan)
  return scan.requirements
}

/** Each remote call as `SOURCE` or `SOURCE VERSION`. */
export function listRemoteModuleCalls(needs: InitRequirements): string[] {
  return listInitRuns(needs).flatMap(({ calls }) =>
    calls.map(({ source, version }) => (version === undefined ? source : `${source} ${version}`)),
  )
}

/** The requirements of each run of `init`. */
export function listInitRuns(needs: InitRequirements): InitRequirements[] {
  return [needs, ...needs.separate.flatMap(listInitRuns)]
}

/** Each problem as `FILE:LINE: REASON`. */
export function formatScanProblems({ problems }: InitRequirements): string[] {
  return problems.map(({ file, line, reason }) => `${file}:${line}: ${reason}`)
}
