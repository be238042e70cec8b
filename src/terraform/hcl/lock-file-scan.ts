import { findClientByDefaultRegistry } from '../protocol/default-registry.ts'
import { FLATTENED_LOCK_FILE_PROBLEM, findFlattenedLockFileLine } from './flattened-lock-file.ts'
import { LOCK_FILE_NAME, type LockedProvider, readLockedProviders } from './lock-file.ts'
import {
  createRequirementLocation,
  forkRequirementScan,
  parseScannedFileOrReport,
  type RequirementLocation,
  type RequirementScan,
} from './requirement-scan.ts'
import { joinSourceTreePath, type SourceDirectory, type SourceTree } from './source-tree.ts'
import { isUpgradeFlag, listInitArgsFromEnv } from './variable-arguments.ts'

/** Adds the providers of the lock file in a directory. */
export function scanLockFile({ tree, path: directory }: SourceDirectory, scan: RequirementScan): void {
  const file = { tree, path: joinSourceTreePath(directory, LOCK_FILE_NAME) }
  const providers = parseScannedFileOrReport(file, scan, () => readLockedProviders(tree.parse(file.path, {}))) ?? []
  addLockedProvidersToScan(
    providers.map((locked) => ({ ...locked, ...createRequirementLocation(file, locked.line, scan) })),
    tree,
    scan,
  )
  const line = findFlattenedLockFileLine(tree.files.read(file.path) ?? '')
  if (line === undefined) return
  // Only a warning, because `init` also takes that line for a comment.
  const location = createRequirementLocation(file, line, scan)
  scan.requirements.problems.push({ ...location, ...FLATTENED_LOCK_FILE_PROBLEM, kind: 'unknown', isWarning: true })
}

/** Adds the providers of a lock file. Their registry identifies the client that wrote it. */
export function addLockedProvidersToScan(
  providers: readonly (LockedProvider & RequirementLocation)[],
  tree: SourceTree,
  scan: RequirementScan,
): void {
  // With `-upgrade`, the locked versions are still fetched, but do not decide what the configuration gets.
  const { requirements } = listInitArgsFromEnv(tree.files.environment).some(isUpgradeFlag)
    ? forkRequirementScan(scan)
    : scan
  requirements.locked.push(...providers)
  const [client] = providers.flatMap(({ address }) => findClientByDefaultRegistry(address.hostname) ?? [])
  if (client !== undefined) requirements.clients.add(client)
}
