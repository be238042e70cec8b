import type { InstallationMethod, ProviderInstallationBlock } from '../terraform/hcl/cli-config/cli-config.ts'
import type { StringWithLine } from '../terraform/hcl/cli-config/hcl1-values.ts'
import {
  formatInstallationPattern,
  InstallationMethodMatcher,
  parseInstallationPattern,
  removeRedundantInstallationPatterns,
} from '../terraform/hcl/cli-config/installation-patterns.ts'
import { isNetworkMirrorUrl } from '../terraform/protocol/client-configuration.ts'
import type { CliConfigCheckResult, LoadedCliConfigFile } from './cli-config-file.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const report = createDoctorFindingFactory('client file')

/** Checks `provider_installation` against the rules that clients apply silently. */
export function diagnoseProviderInstallationBlock(file: LoadedCliConfigFile): CliConfigCheckResult {
  const [installation, second] = file.settings.installations
  if (installation === undefined) return { findings: [], mirrors: [] }
  const findings: DoctorFinding[] = []
  if (second !== undefined) {
    findings.push(
      report.problem(
        `${file.formatLocation(second.line)}: clients reject a second provider_installation block`,
        'Combine them into one.',
      ),
    )
  }
  const { methods } = installation
  const results = methods
    .filter(({ kind }) => kind === 'network_mirror')
    .map(({ location }) => checkMirrorUrl(location, file))
  findings.push(
    ...results.flatMap((each) => each.findings),
    ...methods.flatMap(({ include, exclude }) => checkPatterns([...include, ...exclude], file)),
    ...checkDevOverrides(installation, file),
    ...checkMethodOrder(methods, file),
    ...checkDirectMethod(methods, file),
  )
  return { findings, mirrors: results.flatMap((each) => each.mirrors) }
}

function checkMirrorUrl(
  { text, line }: StringWithLine,
  { formatLocation, context }: LoadedCliConfigFile,
): CliConfigCheckResult {
  const where = formatLocation(line)
  const problem = (fault: string, remedy: string) => ({
    findings: [report.problem(`${where}: ${fault}`, remedy)],
    mirrors: [],
  })
  if (/\$\w|[${%]\{|%\w+%/.test(text)) {
    return problem('clients do not expand variables in a url', 'Write out the host name.')
  }
  const url = URL.parse(text)
  if (url === null || !/^[a-z]+:\/\/[^/]/i.test(text) || /[\p{Cc} ]/u.test(text)) {
    return problem('the url of network_mirror is not a valid URL', 'Write url = "https://HOST/providers/".')
  }
  if (url.protocol !== 'https:') {
    return problem(
      `clients reject a network mirror at ${url.protocol}//`,
      'Write an https URL, of the mirror or of its TLS proxy.',
    )
  }
  if (!url.pathname.endsWith('/')) {
    const last = url.pathname.split('/').at(-1)
    return problem(
      `the url does not end with a slash, so clients drop "${last}" and request the wrong path`,
      `Write ${url.protocol}//${url.host}${url.pathname}/`,
    )
  }
  if (!isNetworkMirrorUrl(url.pathname)) {
    return problem(
      `the url ends with ${url.pathname}, and the network mirror is below providers/`,
      `Write ${url.protocol}//${url.host}${url.pathname}providers/`,
    )
  }
  const base = new URL('../', url)
  const findings =
    url.search === '' ? [] : [report.warning(`${where}: clients drop the query of the url`, 'Remove it.')]
  // Without a running mirror, the settings may be the defaults on a client's machine.
  if (url.pathname.endsWith('-uncompressed/') && context.isRunning && !context.config.archives.uncompressed) {
    const fault = `${where}: this mirror does not serve uncompressed providers, so init fails at that url`
    findings.push(report.warning(fault, 'Set archives.uncompressed and restart, or end the url with /providers/.'))
  }
  base.search = ''
  return { findings, mirrors: [base] }
}

function checkPatterns(
  patterns: readonly StringWithLine[],
  { formatLocation, registry }: LoadedCliConfigFile,
): DoctorFinding[] {
  return patterns.flatMap(({ text, line }) => {
    const pattern = parseInstallationPattern(text, registry)
    if (typeof pattern !== 'string') return []
    const fault = `${formatLocation(line)}: clients reject the pattern ${JSON.stringify(text)}: ${pattern}; they ignore the whole installation method`
    return [report.problem(fault, 'Use a pattern such as "registry.terraform.io/*/*".')]
  })
}

function checkDevOverrides(
  { overrides }: ProviderInstallationBlock,
  { formatLocation }: LoadedCliConfigFile,
): DoctorFinding[] {
  const [first] = overrides.values()
  if (first === undefined) return []
  const names = [...overrides.keys()].join(', ')
  const text = `${formatLocation(first.line)}: dev_overrides takes ${names} from a directory, without version, hash or mirror`
  return [report.warning(text, 'Remove it unless you are developing that provider.')]
}

/** Clients merge the versions of all sources, and take a package from the first that has it. */
function checkMethodOrder(
  methods: readonly InstallationMethod[],
  { formatLocation }: LoadedCliConfigFile,
): DoctorFinding[] {
  const network = methods.findIndex(({ kind }) => kind === 'network_mirror')
  if (network < 0) return []
  return methods.flatMap(({ kind, line, include, exclude }, index) => {
    if (kind !== 'filesystem_mirror' || include.length + exclude.length > 0) return []
    const order =
      index < network
        ? "comes first, so its providers take precedence over the mirror's"
        : 'is searched in addition to the mirror'
    const text = `${formatLocation(line)}: filesystem_mirror ${order}; versions of both are mixed`
    return [
      report.warning(
        text,
        'Give it an include list, and give the network_mirror the same list as exclude; or remove it.',
      ),
    ]
  })
}

/** Whether clients find every provider that the mirror serves, and request it nowhere else. */
function checkDirectMethod(methods: readonly InstallationMethod[], file: LoadedCliConfigFile): DoctorFinding[] {
  const network = methods.find(({ kind }) => kind === 'network_mirror')
  const direct = methods.find(({ kind }) => kind === 'direct')
  if (network === undefined) return []
  const { formatLocation, registry } = file
  const rules = new InstallationMethodMatcher(registry)
  const served = servedOrigins(file).flatMap((host) => rules.sampleProviders(host, methods))
  if (direct === undefined || direct.exclude.some(({ text }) => text === '*/*/*')) {
    if (served.every((provider) => methods.some((method) => rules.matches(method, provider)))) return []
    const included = network.include.map(({ text }) => text).join(', ')
    const limits = included === '' ? 'excludes some providers' : `is limited to ${included}`
    const text = `${formatLocation(network.line)}: network_mirror ${limits}, and without direct clients find no other provider`
    return [report.warning(text, 'Use a direct block that excludes only what the mirror serves, or remove the limit.')]
  }
  const twice = served.filter((provider) => rules.matches(network, provider) && rules.matches(direct, provider))
  if (twice.length === 0) return []
  const hosts = [...new Set(twice.map(({ hostname }) => hostname))].join(', ')
  const missing = removeRedundantInstallationPatterns(twice).map(formatInstallationPattern)
  const list = [...direct.exclude.map(({ text }) => text), ...missing].map((pattern) => `"${pattern}"`).join(', ')
  const text = `${formatLocation(direct.line)}: direct does not exclude ${hosts}, which the mirror serves: clients contact the origin too, and fail if they cannot reach it`
  return [report.warning(text, `Write direct { exclude = [${list}] }.`)]
}

/** Omits wildcard origins, and hosts with a port, which a network mirror cannot serve. */
function servedOrigins({ context: { config } }: LoadedCliConfigFile): string[] {
  return Object.keys(config.origins).filter((host) => !host.startsWith('*.') && !host.includes(':'))
}
