import { parseOrUndefined } from '../base/errors.ts'
import type { HostBlock } from '../terraform/hcl/cli-config/cli-config.ts'
import { displayHostname, parseHostname } from '../terraform/protocol/hostname.ts'
import type { CliConfigCheckResult, LoadedCliConfigFile } from './cli-config-file.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const report = createDoctorFindingFactory('client file')
const SERVICES = { 'providers.v1': 'providers', 'modules.v1': 'modules' } as const

export function diagnoseHostBlocks(file: LoadedCliConfigFile): CliConfigCheckResult {
  const results = file.settings.hosts.map((block) => checkHostBlock(block, file))
  return {
    findings: results.flatMap(({ findings }) => findings),
    mirrors: results.flatMap(({ mirrors }) => mirrors),
  }
}

function checkHostBlock(
  { label, line, services }: HostBlock,
  { formatLocation }: LoadedCliConfigFile,
): CliConfigCheckResult {
  const where = formatLocation(line)
  const host = parseOrUndefined(() => parseHostname(label))
  if (host === undefined) {
    const remedy = 'Use the host name of a registry, such as registry.terraform.io.'
    return { findings: [report.problem(`${where}: "${label}" is not a valid host name`, remedy)], mirrors: [] }
  }
  const findings: DoctorFinding[] = []
  const mirrors: URL[] = []
  for (const [name, kind] of Object.entries(SERVICES)) {
    const text = services.get(name)?.text
    if (text === undefined) {
      if (services.size === 0) continue
      findings.push(
        report.warning(
          `${where}: the host block of ${displayHostname(host)} lacks ${name}; it replaces service discovery, so ${kind} of that host cannot be found`,
          `Add "${name}" = "https://MIRROR/v1/${kind}/${host}/".`,
        ),
      )
      continue
    }
    const result = checkServiceUrl(text, { name, kind, host, where })
    if (result instanceof URL) mirrors.push(result)
    else if (result !== undefined) findings.push(result)
  }
  if (services.size === 0) {
    findings.push(
      report.problem(
        `${where}: the host block names no services, so the host offers none`,
        'To get a block that does, run: terramirror client-config --protocol host.',
      ),
    )
  }
  return { findings, mirrors }
}

/** Returns the base URL of the service's mirror, a finding if the URL is wrong, or undefined if it points elsewhere. */
function checkServiceUrl(
  text: string,
  { name, kind, host, where }: { name: string; kind: string; host: string; where: string },
): URL | DoctorFinding | undefined {
  const url = URL.parse(text)
  const isHttp = url !== null && /^https?:$/.test(url.protocol)
  if (!isHttp)
    return report.problem(`${where}: ${name} is not a valid URL`, `Write https://MIRROR/v1/${kind}/${host}/.`)
  const [, base, servedHost, slash] = new RegExp(`^(.*/)v1/${kind}/([^/]+)(/?)$`).exec(url.pathname) ?? []
  if (base === undefined) return undefined
  if (slash === '') {
    return report.problem(
      `${where}: the URL of ${name} does not end with a slash, so clients drop its last path segment`,
      `Write ${url.protocol}//${url.host}${url.pathname}/`,
    )
  }
  if (servedHost !== host) {
    return report.problem(
      `${where}: ${name} of ${host} leads to ${servedHost}`,
      `Write https://${url.host}${base}v1/${kind}/${host}/; one block for each registry.`,
    )
  }
  return new URL(base, url)
}
