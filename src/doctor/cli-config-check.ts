import { readFile, stat } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { findTerraformUserDirectory, listCliConfigFiles } from '../client/exec/user-cli-configuration.ts'
import { parseCliConfig } from '../terraform/hcl/cli-config/cli-config.ts'
import { decodeTerraformFileOrProblem } from '../terraform/hcl/file-encoding.ts'
import { HclFileError } from '../terraform/hcl/hcl-file-error.ts'
import { TERRAFORM_CLIS } from '../terraform/protocol/client-configuration.ts'
import { diagnoseCliConfigCredentials, findMirrorRoutesInCliConfig } from './access/client-credentials.ts'
import { stripUrlCredentials } from './access/url-credentials.ts'
import type { LoadedCliConfigFile } from './cli-config-file.ts'
import { diagnoseCliConfigDirectories } from './client-directories.ts'
import { diagnoseHostBlocks } from './client-hosts.ts'
import { diagnoseProviderInstallationBlock } from './client-installation.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { runDoctorMirrorProbe } from './mirror-probe.ts'
import { findOwnerIfUnreadable } from './other-user.ts'

const report = createDoctorFindingFactory('client file')

/** Checks that a CLI configuration, as Terraform and OpenTofu read it, points to this mirror. */
export async function diagnoseCliConfigFile(
  cliConfig: LoadedCliConfigFile | DoctorFinding,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  if ('verdict' in cliConfig) return [cliConfig]
  const { path, settings, formatLocation, context } = cliConfig
  const [installation, hosts] = [diagnoseProviderInstallationBlock(cliConfig), diagnoseHostBlocks(cliConfig)]
  const mirrors = [...new Map([...installation.mirrors, ...hosts.mirrors].map((url) => [url.href, url])).values()]
  const probes = await Promise.all(
    mirrors.map((url) => runDoctorMirrorProbe(url, `client file: ${url.host}`, context, signal)),
  )
  const others = await loadOtherFiles(cliConfig)
  const rules = [
    ...(await checkPermissions(cliConfig)),
    ...(others === undefined ? checkUnreadFile(cliConfig) : checkOtherFiles(cliConfig, others)),
    ...settings.faults.map(({ line, message }) =>
      report.problem(`${formatLocation(line)}: ${message}`, 'Correct it: clients ignore this part.'),
    ),
    ...(await diagnoseCliConfigDirectories(cliConfig)),
    ...installation.findings,
    ...hosts.findings,
    ...diagnoseCliConfigCredentials(cliConfig),
  ]
  const pointsToMirror = mirrors.length > 0
  const all = [
    ...rules,
    ...(pointsToMirror ? [] : await diagnoseMirrorInOtherFile(cliConfig, others ?? [], signal)),
    ...checkMirrorUrls(context, mirrors.map(stripUrlCredentials)),
    ...probes.flatMap(({ findings }) => findings),
  ]
  return rules.length === 0 && pointsToMirror ? [report.ok(`clients accept ${path}`), ...all] : all
}

/** Reads a CLI configuration. Returns a finding if clients cannot use it. */
export async function loadCliConfigForDoctor(
  path: string,
  cwd: string,
  context: DoctorContext,
): Promise<LoadedCliConfigFile | DoctorFinding> {
  const file = resolve(cwd, path)
  const formatLocation = (line: number | undefined) => (line === undefined ? path : `${path}:${line}`)
  const user = await findOwnerIfUnreadable(file)
  if (user !== undefined) return report.inaccessible(path, user)
  const ignored = 'Clients report an error, ignore the whole file and contact the registries directly.'
  try {
    const decoded = decodeTerraformFileOrProblem(await readFile(file), 'cliConfig')
    if ('problem' in decoded) return report.problem(`${formatLocation(1)}: the file ${decoded.problem}`, ignored)
    const client = /tofu[^/\\]*$|opentofu[/\\][^/\\]+\.tfrc$/i.test(file) ? 'tofu' : 'terraform'
    const settings = parseCliConfig(decoded.text, client)
    return { path, absolutePath: file, settings, formatLocation, registry: TERRAFORM_CLIS[client].registry, context }
  } catch (error) {
    if (error instanceof HclFileError) {
      return report.problem(
        `${formatLocation(error.line)}: ${error.message}`,
        `${ignored} To get a valid one, run: terramirror client-config.`,
      )
    }
    const reason = getErrnoCode(error)
    if (reason === undefined) throw error
    return report.problem(
      `${path} cannot be read: ${reason}`,
      'Without this file, clients silently contact the registries directly.',
    )
  }
}

/** The valid files that clients read together with this one. Undefined if they do not read this one. */
async function loadOtherFiles({
  absolutePath,
  context,
}: LoadedCliConfigFile): Promise<LoadedCliConfigFile[] | undefined> {
  const { env } = context
  const lists = [await listCliConfigFiles('terraform', env), await listCliConfigFiles('tofu', env)]
  const files = new Set(
    lists
      .map((list) => list.map((file) => resolve(file)))
      .filter((list) => list.includes(absolutePath))
      .flat(),
  )
  if (!files.delete(absolutePath)) return undefined
  const others = await Promise.all([...files].map((file) => loadCliConfigForDoctor(file, '', context)))
  return others.filter((other) => 'settings' in other)
}

/** For a file that names no mirror. Clients merge their files, so another one may. */
async function diagnoseMirrorInOtherFile(
  { path, settings }: LoadedCliConfigFile,
  others: readonly LoadedCliConfigFile[],
  signal: AbortSignal,
): Promise<DoctorFinding[]> {
  const other = others.find(
    (file) => diagnoseProviderInstallationBlock(file).mirrors.length > 0 || diagnoseHostBlocks(file).mirrors.length > 0,
  )
  const hasConflict = settings.installations.length > 0 && other?.settings.installations.length !== 0
  if (other === undefined || hasConflict) {
    const remedy = 'To get a configuration that does, run: terramirror client-config.'
    return [report.problem(`${path} does not point to a mirror`, remedy)]
  }
  const found = report.ok(`clients read ${path} together with ${other.path}, which points to a mirror`)
  return [found, ...(await diagnoseCliConfigFile(other, signal))]
}

/** Warns only about the clients' own directories, because a file elsewhere may be meant for another machine. */
function checkUnreadFile({ path, absolutePath, context: { env } }: LoadedCliConfigFile): DoctorFinding[] {
  const directories = [findTerraformUserDirectory(), env.XDG_CONFIG_HOME && resolve(env.XDG_CONFIG_HOME, 'opentofu')]
  if (!directories.includes(dirname(absolutePath))) return []
  const variable = ['TF_CLI_CONFIG_FILE', 'TERRAFORM_CONFIG'].find((name) => env[name])
  const remedy = variable
    ? `Unset ${variable}, or edit the file that it names.`
    : 'Add its blocks to your CLI configuration, usually ~/.terraformrc.'
  return [report.warning(`clients do not read ${path}`, remedy)]
}

/** Warns if the rest of the user's configuration conflicts with the file. */
function checkOtherFiles({ settings }: LoadedCliConfigFile, others: readonly LoadedCliConfigFile[]): DoctorFinding[] {
  if (settings.installations.length === 0) return []
  return others.flatMap((other) => {
    if (other.settings.installations.length === 0) return []
    const text = `${other.path} has a provider_installation block too, and clients accept only one`
    return [report.warning(text, 'Combine them into one.')]
  })
}

/** Warns if other users can read a file that contains a token. */
async function checkPermissions(cliConfig: LoadedCliConfigFile): Promise<DoctorFinding[]> {
  const { settings, absolutePath: file } = cliConfig
  const isInUrl = findMirrorRoutesInCliConfig(cliConfig).some(({ token, location }) => token?.source === location)
  const { mode } = await stat(file)
  if ((mode & 0o077) === 0 || !(isInUrl || settings.credentials.some(({ token }) => token))) return []
  return [report.warning(`${file} contains a token, and other users can read it`, `chmod 0600 ${file}`)]
}

/** Warns about mirror URLs that differ from this mirror's base URL. */
function checkMirrorUrls({ baseUrl }: DoctorContext, mirrors: readonly URL[]): DoctorFinding[] {
  if (baseUrl === undefined) return []
  const others = mirrors.filter(({ href }) => href !== baseUrl.href)
  return others.map(({ href }) =>
    report.warning(
      `it points to ${href}, but the base URL of this mirror is ${baseUrl.href}`,
      'Correct the URL, unless both addresses lead to the same mirror.',
    ),
  )
}
