import { tmpdir } from 'node:os'
import { hasErrorCode, isMirrorError } from '../base/errors.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { listFirst } from '../base/list-first.ts'
import type { Config } from '../config/schema.ts'
import { openInHouseDirectory } from '../server/in-house/origin.ts'
import {
  findBrokenModuleSymlinks,
  findDivertedCallProblems,
  findInHouseReleaseProblems,
} from '../server/in-house/release-check.ts'
import type { InHouseFileProblem, InHouseModuleRelease } from '../server/in-house/releases.ts'
import { getModuleSizeLimits } from '../server/startup/origin-upstreams.ts'
import { DiskTempWorkspaceFactory } from '../server/store/disk/workspaces.ts'
import { mayHoldSecrets } from '../terraform/module-archive/local-secrets.ts'
import type { Hostname } from '../terraform/protocol/hostname.ts'
import { formatItemAddress, type ItemAddress } from '../terraform/protocol/item-address.ts'
import type { Version } from '../terraform/protocol/versions/version.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding, type DoctorFindingFactory } from './finding.ts'

const MAX_NAMED = 20

type OpenedDirectory = Awaited<ReturnType<typeof openInHouseDirectory>>

interface ReleaseCheck {
  readonly version: Version
  readonly problems: readonly InHouseFileProblem[]
  /** The paths in a module that may hold secrets. */
  readonly secrets?: readonly string[]
}

/** Reads an in-house origin's directory as the mirror does, and verifies as many releases as time allows. */
export async function diagnoseInHouseOrigin(
  hostname: Hostname,
  { config }: DoctorContext,
  signal: AbortSignal,
): Promise<DoctorFinding[]> {
  const report = createDoctorFindingFactory(`origin ${hostname}`)
  const findings: DoctorFinding[] = []
  const addProblem = ({ path, level, text, remedy }: InHouseFileProblem): void =>
    void findings.push((level === 'rejected' ? report.problem : report.warning)(`${path} ${text}`, remedy))
  const root = config.origins[hostname]?.filesystem
  const counts = { provider: 0, module: 0 }
  try {
    const directory = await openDoctorDirectory(hostname, config, addProblem)
    findings.push(...checkOriginKeys(directory, report))
    for (const item of await directory.scan(signal)) {
      const results: ReleaseCheck[] = []
      for (const check of await listReleaseChecks(directory, item, signal)) {
        signal.throwIfAborted()
        const result = await check()
        for (const problem of result.problems) addProblem(problem)
        results.push(result)
      }
      counts[item.kind] += results.length
      findings.push(...warnOfLocalSecrets(item, results, report))
    }
    return [report.ok(`read ${counts.provider} provider and ${counts.module} module versions in ${root}`), ...findings]
  } catch (error) {
    if (signal.aborted) return [...findings, report.skipped(`${root} is too large to be verified completely in time`)]
    return [...findings, describeReadError(error, { root, hasBucket: config.shared !== undefined }, report)]
  }
}

/** @throws MirrorError `CONFIGURATION` */
export function openDoctorDirectory(
  hostname: Hostname,
  config: Config,
  report: (problem: InHouseFileProblem) => void,
): Promise<OpenedDirectory> {
  return openInHouseDirectory(hostname, {
    config,
    report,
    hasWorked: async () => true,
    workspaces: new DiskTempWorkspaceFactory(tmpdir()),
    limits: getModuleSizeLimits(config),
  })
}

function checkOriginKeys({ originKeys }: OpenedDirectory, report: DoctorFindingFactory): DoctorFinding[] {
  const { warning, isUsable, expiresAt } = originKeys.describe() ?? {}
  if (!warning) return []
  const remedy = `${expiresAt ? 'Extend it with gpg --quick-set-expire and export it again' : 'Replace the file'}.`
  return [(isUsable ? report.warning : report.problem)(warning, remedy)]
}

/** One check for each version of the item that can be verified. */
async function listReleaseChecks(
  { store, rules }: OpenedDirectory,
  item: ItemAddress,
  signal: AbortSignal,
): Promise<(() => Promise<ReleaseCheck>)[]> {
  if (item.kind === 'provider') {
    return (await store.providers(item.address))
      .filter(({ packages }) => packages.length > 0 && rules.keys?.length !== 0)
      .map((release) => async () => ({
        version: release.version,
        problems: await findInHouseReleaseProblems(release, rules),
      }))
  }
  return (await store.modules(item.address))
    .filter(({ isComplete }) => isComplete)
    .map((release) => () => checkModule(`${formatItemAddress(item)} ${release.version}`, release, signal))
}

/** @throws `error` itself, unless it is a MirrorError or a file system error */
function describeReadError(
  error: unknown,
  { root, hasBucket }: { root: string | undefined; hasBucket: boolean },
  report: DoctorFindingFactory,
): DoctorFinding {
  if (isMirrorError(error)) return report.problem(error.message, 'See docs/in-house.md.')
  const errno = getErrnoCode(error)
  if (errno === undefined) throw error
  if (errno === 'ENOENT') {
    if (hasBucket) return report.skipped(`${root} does not exist; only the bucket is used`)
    return report.warning(`${root} does not exist`, 'Create or mount it, or publish a first version.')
  }
  const { path = root } = error as NodeJS.ErrnoException
  const remedy =
    path === root ? "Make it a directory that the mirror's user can read." : "Give the mirror's user read access to it."
  return report.problem(`${path} cannot be read (${errno})`, remedy)
}

async function checkModule(name: string, release: InHouseModuleRelease, signal: AbortSignal): Promise<ReleaseCheck> {
  const { version } = release
  try {
    await using tree = await release.open(signal)
    const secrets = [...tree.files.keys()].filter(mayHoldSecrets)
    const problems = [...findBrokenModuleSymlinks(name, tree), ...(await findDivertedCallProblems(name, tree, signal))]
    return { version, problems, secrets }
  } catch (error) {
    if (!hasErrorCode(error, 'MODULE_INVALID')) throw error
    const remedy = "Replace it with the module's directory, or with a zip or tar.gz of it."
    const text = `is not a module: ${error.fields.reason}`
    return { version, problems: [{ path: name, level: 'rejected', text, remedy }] }
  }
}

/** One finding for all versions with the same files, because a file that git tracks is in every release. */
function warnOfLocalSecrets(
  item: ItemAddress,
  results: readonly ReleaseCheck[],
  report: DoctorFindingFactory,
): DoctorFinding[] {
  const affected = results.filter(({ secrets = [] }) => secrets.length > 0)
  const byFiles = Map.groupBy(affected, ({ secrets = [] }) => listFirst(secrets, MAX_NAMED))
  return Array.from(byFiles, ([files, group]) => {
    const versions = group.map(({ version }) => version)
    const subject = `${formatItemAddress(item)} ${listFirst(versions, MAX_NAMED)}`
    return report.warning(
      `${subject}: clients get files that may hold secrets or local settings: ${files}`,
      'If a file has a secret, revoke it, delete each version with "terramirror unpublish", and release a new one without the file.',
    )
  })
}
