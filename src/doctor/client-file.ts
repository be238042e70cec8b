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

const about = findingsAbout('client file')

/** Whether the configuration of a client leads it to this mirror, judged as Terraform and OpenTofu read it. */
export async function checkClientFile(read: ClientFile | Finding, signal: AbortSignal): Promise<readonly Finding[]> {
  if ('verdict' in read) return [read]
  const { path, settings, place, context } = read
  const [installation, hosts] = [judgeInstallation(read), judgeHosts(read)]
  const mirrors = [...new Map([...installation.mirrors, ...hosts.mirrors].map((url) => [url.href, url])).values()]
  const views = await Promise.all(mirrors.map((url) => viewMirror(url, `client file: ${url.host}`, context, signal)))
  const rules = [
    ...(await judgeRights(read)),
    ...settings.faults.map(({ line, message }) =>
      about.problem(`${place(line)}: ${message}`, 'Correct it: clients ignore this part.'),
    ),
    ...(await judgeDirectories(read)),
    ...installation.findings,
    ...hosts.findings,
    ...judgeCredentials(read),
  ]
  const unled = about.problem(
    `${path} does not point to a mirror`,
    'To get a configuration that does, run: terramirror client-config.',
  )
  const isLed = mirrors.length > 0
  const all = [
    ...rules,
    ...(isLed ? [] : [unled]),
    ...judgeTarget(context, mirrors.map(withoutCredentials)),
    ...views.flatMap(({ findings }) => findings),
  ]
  return rules.length === 0 && isLed ? [about.ok(`clients accept ${path}`), ...all] : all
}

/** The configuration of a client, or why clients cannot use it. */
export async function readClientFile(path: string, cwd: string, context: CheckContext): Promise<ClientFile | Finding> {
  const file = resolve(cwd, path)
  const place = (line: number | undefined) => (line === undefined ? path : `${path}:${line}`)
  const user = await findOtherUser(file)
  if (user !== undefined) return about.closed(path, user)
  const ignored = 'Clients report an error, ignore the whole file and contact the registries directly.'
  try {
    const decoded = decodeText(await readFile(file))
    if ('problem' in decoded) return about.problem(`${path} ${decoded.problem}`, ignored)
    if (decoded.hasByteOrderMark) {
      const text = `${place(1)}: the file begins with a byte order mark (BOM), which clients reject`
      return about.problem(text, `Save it as UTF-8 without BOM. ${ignored}`)
    }
    const client = /tofu/i.test(basename(file)) ? 'tofu' : 'terraform'
    const settings = readClientSettings(decoded.text, client)
    return { path, absolutePath: file, settings, place, registry: CLIENTS[client].registry, context }
  } catch (error) {
    if (error instanceof FileFault) {
      return about.problem(
        `${place(error.line)}: ${error.message}`,
        `${ignored} To get a valid one, run: terramirror client-config.`,
      )
    }
    const reason = errnoOf(error)
    if (reason === undefined) throw error
    return about.problem(
      `${path} cannot be read: ${reason}`,
      'Without this file, clients silently contact the registries directly.',
    )
  }
}

/** A token in a file is worth something to others. */
async function judgeRights(read: ClientFile): Promise<Finding[]> {
  const { settings, absolutePath: file } = read
  const isInUrl = findRoutes(read).some(({ token, place }) => token?.source === place)
  const { mode } = await stat(file)
  if ((mode & 0o077) === 0 || !(isInUrl || settings.credentials.some(({ token }) => token))) return []
  return [about.warning(`${file} contains a token, and other users can read it`, `chmod 0600 ${file}`)]
}

/** A file that leads somewhere else than clients should go. */
function judgeTarget({ baseUrl }: CheckContext, mirrors: readonly URL[]): Finding[] {
  if (baseUrl === undefined) return []
  const others = mirrors.filter(({ href }) => href !== baseUrl.href)
  return others.map(({ href }) =>
    about.warning(
      `it points to ${href}, but the base URL of this mirror is ${baseUrl.href}`,
      'Correct the URL, unless both addresses lead to the same mirror.',
    ),
  )
}
