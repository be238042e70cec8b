import { readFile, stat } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import { errnoOf } from '../base/files/storage-error.ts'
import { decodeText } from '../base/files/text-file.ts'
import { readClientSettings } from '../terraform/hcl/client-settings.ts'
import { FileFault } from '../terraform/hcl/file-fault.ts'
import { CLIENTS } from '../terraform/protocol/client-configuration.ts'
import { findRoutes, judgeCredentials } from './access/client-credentials.ts'
import { withoutCredentials } from './access/url-credentials.ts'
import type { CheckContext } from './check-context.ts'
import { judgeDirectories } from './client-directories.ts'
import { judgeHosts } from './client-hosts.ts'
import { judgeInstallation } from './client-installation.ts'
import type { ClientFile } from './client-rule.ts'
import { viewMirror } from './client-view.ts'
import { type Finding, findingsAbout } from './finding.ts'
import { findOtherUser } from './other-user.ts'

const report = findingsAbout('client file')

/** Checks that a CLI configuration, as Terraform and OpenTofu read it, points to this mirror. */
export async function checkClientFile(
  cliConfig: ClientFile | Finding,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  if ('verdict' in cliConfig) return [cliConfig]
  const { path, settings, formatLocation, context } = cliConfig
  const [installation, hosts] = [judgeInstallation(cliConfig), judgeHosts(cliConfig)]
  const mirrors = [...new Map([...installation.mirrors, ...hosts.mirrors].map((url) => [url.href, url])).values()]
  const probes = await Promise.all(mirrors.map((url) => viewMirror(url, `client file: ${url.host}`, context, signal)))
  const rules = [
    ...(await checkPermissions(cliConfig)),
    ...settings.faults.map(({ line, message }) =>
      report.problem(`${formatLocation(line)}: ${message}`, 'Correct it: clients ignore this part.'),
    ),
    ...(await judgeDirectories(cliConfig)),
    ...installation.findings,
    ...hosts.findings,
    ...judgeCredentials(cliConfig),
  ]
  const noMirrorProblem = report.problem(
    `${path} does not point to a mirror`,
    'To get a configuration that does, run: terramirror client-config.',
  )
  const pointsToMirror = mirrors.length > 0
  const all = [
    ...rules,
    ...(pointsToMirror ? [] : [noMirrorProblem]),
    ...checkMirrorUrls(context, mirrors.map(withoutCredentials)),
    ...probes.flatMap(({ findings }) => findings),
  ]
  return rules.length === 0 && pointsToMirror ? [report.ok(`clients accept ${path}`), ...all] : all
}

/** Reads a CLI configuration. Returns a finding if clients cannot use it. */
export async function readClientFile(path: string, cwd: string, context: CheckContext): Promise<ClientFile | Finding> {
  const file = resolve(cwd, path)
  const formatLocation = (line: number | undefined) => (line === undefined ? path : `${path}:${line}`)
  const user = await findOtherUser(file)
  if (user !== undefined) return report.inaccessible(path, user)
  const ignored = 'Clients report an error, ignore the whole file and contact the registries directly.'
  try {
    const decoded = decodeText(await readFile(file))
    if ('problem' in decoded) return report.problem(`${path} ${decoded.problem}`, ignored)
    if (decoded.hasByteOrderMark) {
      const text = `${formatLocation(1)}: the file begins with a byte order mark (BOM), which clients reject`
      return report.problem(text, `Save it as UTF-8 without BOM. ${ignored}`)
    }
    const client = /tofu/i.test(basename(file)) ? 'tofu' : 'terraform'
    const settings = readClientSettings(decoded.text, client)
    return { path, absolutePath: file, settings, formatLocation, registry: CLIENTS[client].registry, context }
  } catch (error) {
    if (error instanceof FileFault) {
      return report.problem(
        `${formatLocation(error.line)}: ${error.message}`,
        `${ignored} To get a valid one, run: terramirror client-config.`,
      )
    }
    const reason = errnoOf(error)
    if (reason === undefined) throw error
    return report.problem(
      `${path} cannot be read: ${reason}`,
      'Without this file, clients silently contact the registries directly.',
    )
  }
}

/** Warns if other users can read a file that contains a token. */
async function checkPermissions(cliConfig: ClientFile): Promise<Finding[]> {
  const { settings, absolutePath: file } = cliConfig
  const isInUrl = findRoutes(cliConfig).some(({ token, location }) => token?.source === location)
  const { mode } = await stat(file)
  if ((mode & 0o077) === 0 || !(isInUrl || settings.credentials.some(({ token }) => token))) return []
  return [report.warning(`${file} contains a token, and other users can read it`, `chmod 0600 ${file}`)]
}

/** Warns about mirror URLs that differ from this mirror's base URL. */
function checkMirrorUrls({ baseUrl }: CheckContext, mirrors: readonly URL[]): Finding[] {
  if (baseUrl === undefined) return []
  const others = mirrors.filter(({ href }) => href !== baseUrl.href)
  return others.map(({ href }) =>
    report.warning(
      `it points to ${href}, but the base URL of this mirror is ${baseUrl.href}`,
      'Correct the URL, unless both addresses lead to the same mirror.',
    ),
  )
}
