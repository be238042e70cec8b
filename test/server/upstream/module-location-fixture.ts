import { DiskTempWorkspaceFactory } from '../../../src/server/store/disk/workspaces.ts'
import { createOriginClient, type OriginClientOptions } from '../../../src/server/upstream/http/origin-client.ts'
import { ModuleSourceFetcher } from '../../../src/server/upstream/module-source/module-source-fetcher.ts'
import { createOriginGitFetcher } from '../../../src/server/upstream/module-source/origin-git-fetcher.ts'
import { parseRemoteModuleSource } from '../../../src/terraform/protocol/module-source.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { createTestOriginOptions } from './origin-fixture.ts'

const LIMITS = { downloadBytes: 1_000_000, unpackedBytes: 1_000_000, files: 100 }

/** Fetches an archive, a page or a repository as the mirror does for a module of an origin with these settings. */
export async function fetchModuleLocation(
  location: string,
  settings: Partial<OriginClientOptions>,
  { withOriginToken = false } = {},
): Promise<void> {
  await using opened = new AsyncDisposableStack()
  const options = await createTestOriginOptions({ retries: 0, ...settings })
  const client = opened.adopt(createOriginClient(options), (each) => each.close())
  const workspaces = new DiskTempWorkspaceFactory(opened.use(await createTempDirectory()).path)
  const git = createOriginGitFetcher(options, { workspaces, limits: LIMITS })
  const fetcher = new ModuleSourceFetcher({ client, git, workspaces, limits: LIMITS, isFromMirror: false })
  const request = { signal: AbortSignal.timeout(60_000), hops: [] }
  const source = parseRemoteModuleSource(location)
  const found = await fetcher.follow({ source, withOriginToken, isArchive: location.includes('.zip') }, request)
  opened.use(await fetcher.open(found, request))
}
