import { tmpdir } from 'node:os'
import { isMirrorError } from '../base/errors.ts'
import { errnoOf } from '../base/files/storage-error.ts'
import { openOriginDirectory } from '../server/in-house/origin.ts'
import { checkModuleTree, checkProviderRelease } from '../server/in-house/release-check.ts'
import type { FileProblem, ModuleRelease } from '../server/in-house/releases.ts'
import { moduleLimits } from '../server/startup/origin-upstreams.ts'
import { DiskWorkspaces } from '../server/store/disk/workspaces.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import { formatItemAddress } from '../terraform/protocol/item-address.ts'
import type { CheckContext } from './check-context.ts'
import { type Finding, findingsAbout } from './finding.ts'

/** Reads the directory of an in-house origin as the mirror does, and verifies its releases as far as the time allows. */
export async function checkInHouseOrigin(
  hostname: Hostname,
  { config }: CheckContext,
  signal: AbortSignal,
): Promise<Finding[]> {
  const about = findingsAbout(`origin ${hostname}`)
  const findings: Finding[] = []
  const report = ({ path, level, text, remedy }: FileProblem): void =>
    void findings.push((level === 'rejected' ? about.problem : about.warning)(`${path} ${text}`, remedy))
  const parts = {
    config,
    report,
    hasWorked: async () => true,
    workspaces: new DiskWorkspaces(tmpdir()),
    limits: moduleLimits(config),
  }
  const root = config.origins[hostname]?.filesystem
  const counts = { provider: 0, module: 0 }
  try {
    const { store, rules, survey, originKeys } = await openOriginDirectory(hostname, parts)
    const { warning, isUsable, expiresAt } = originKeys.describe() ?? {}
    const remedy = `${expiresAt ? 'Extend it with gpg --quick-set-expire and export it again' : 'Replace the file'}, then send SIGHUP to the mirror.`
    if (warning) findings.push((isUsable ? about.warning : about.problem)(warning, remedy))
    for (const item of await survey(signal)) {
      const checks =
        item.kind === 'provider'
          ? (await store.providers(item.address))
              .filter(({ packages }) => packages.length > 0 && rules.keys?.length !== 0)
              .map((release) => () => checkProviderRelease(release, rules))
          : (await store.modules(item.address))
              .filter(({ isComplete }) => isComplete)
              .map((release) => () => checkModule(`${formatItemAddress(item)} ${release.version}`, release, signal))
      for (const check of checks) {
        signal.throwIfAborted()
        for (const problem of await check()) report(problem)
        counts[item.kind] += 1
      }
    }
    return [about.ok(`read ${counts.provider} provider and ${counts.module} module versions in ${root}`), ...findings]
  } catch (error) {
    if (signal.aborted) return [...findings, about.skipped(`${root} is too large to be verified completely in time`)]
    if (isMirrorError(error)) return [...findings, about.problem(error.message, 'See docs/in-house.md.')]
    const errno = errnoOf(error)
    if (errno === undefined) throw error
    if (errno !== 'ENOENT') {
      const { path = root } = error as NodeJS.ErrnoException
      const remedy =
        path === root
          ? "Make it a directory that the mirror's user can read."
          : "Give the mirror's user read access to it."
      return [...findings, about.problem(`${path} cannot be read (${errno})`, remedy)]
    }
    if (config.shared !== undefined)
      return [...findings, about.skipped(`${root} does not exist; only the bucket is used`)]
    return [...findings, about.warning(`${root} does not exist`, 'Create or mount it, or publish a first version.')]
  }
}

async function checkModule(name: string, release: ModuleRelease, signal: AbortSignal): Promise<FileProblem[]> {
  try {
    await using tree = await release.open(signal)
    return checkModuleTree(name, tree)
  } catch (error) {
    if (!isMirrorError(error) || !error.is('MODULE_INVALID')) throw error
    const remedy = "Replace it with the module's directory, or with a zip or tar.gz of it."
    return [{ path: name, level: 'rejected', text: `is not a module: ${error.fields.reason}`, remedy }]
  }
}
