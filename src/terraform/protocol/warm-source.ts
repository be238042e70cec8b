import { attempt, MirrorError, messageOf } from '../../base/errors.ts'
import { redactInput } from '../../base/redaction.ts'
import { DEFAULT_REGISTRIES } from './default-registry.ts'
import { type ItemAddress, parseItemAddress } from './item-address.ts'
import { expandSeries, findProgramNamed } from './programs.ts'
import { isRepositoryName } from './repository-address.ts'

/** A provider or module that is to be warmed, as the API takes it. */
export interface WarmSource {
  readonly source: string
  /** Left out, the newest. */
  readonly version?: string
  /** Left out, those of the whole request. For providers only. */
  readonly platforms?: readonly string[]
}

export interface WarmSources {
  readonly providers: readonly WarmSource[]
  readonly modules: readonly WarmSource[]
}

/**
 * Reads the words of a command line: `hashicorp/aws 5.100.0 linux_amd64 hashicorp/google@~> 6.0`. What has no slash belongs
 * to the address before it, unless it names a program.
 * @throws MirrorError `REQUEST_INVALID`
 */
export function parseWarmWords(words: readonly string[]): WarmSources {
  const texts: string[] = []
  for (const word of words) {
    const isRef = isRepositoryName(texts.at(-1) ?? '') && !word.includes('@')
    const isProgram = !isRef && findProgramNamed(word.replace(/[@\s].*/s, '')) !== undefined
    if (word.includes('/') || isProgram || texts.length === 0) texts.push(word)
    else texts.push(`${texts.pop()} ${word}`)
  }
  return sortByKind(texts.map(parseWarmSource))
}

/**
 * Reads `hashicorp/aws`, `hashicorp/aws@5.100.0`, `hashicorp/aws 5.100.0 linux_amd64`, `hashicorp/aws@latest` or
 * `hashicorp/aws@~> 5.0`: behind the address stands what Terraform takes as a version.
 * @throws MirrorError `REQUEST_INVALID`; also for what a shell leaves of a constraint without quotes
 */
export function parseWarmSource(text: string): WarmSource {
  if (isRepositoryName(text)) return parseGitSource(text)
  const [, source = '', separator = '', rest = ''] = /^([^@\s]*)([@\s]?)(.*)$/s.exec(text.trim()) ?? []
  const [, version = '', platform] = /^(.*?)(?:(?<!\s)\s+([a-z0-9]+_[a-z0-9]+))?$/s.exec(rest.trim()) ?? []
  // In a URL, the part before `@` is a credential. It must not become an address, which later messages would repeat.
  const isUrl = /^[^/]*:(?!\d+\/)/.test(source) || rest.includes('/')
  if (isUrl) {
    throw invalid(
      `${quote(text)}: expected [HOST/]NAMESPACE/TYPE [VERSION], or git::https://HOST/PATH for a repository`,
    )
  }
  const isProgram = findProgramNamed(source) !== undefined
  if (!source.includes('/') && !isProgram) {
    throw invalid(`${quote(text)}: expected NAMESPACE/TYPE [VERSION]; a directory begins with ./ or /`)
  }
  if (separator === '') return { source }
  // An unquoted `>` made a file of the rest.
  if (!/[\da-z]/i.test(version)) {
    throw invalid(`${quote(source)}: the version is missing; put it in quotes: '${redactInput(source)}@~> 5.0'`)
  }
  if (version !== 'latest' && !/\d/.test(version)) {
    throw invalid(`${quote(source)}: ${quote(version)} is not a version; expected 5.100.0, '~> 5.0' or latest`)
  }
  // People copy versions from release tags.
  return {
    source,
    version: (isProgram ? expandSeries(version) : version).replace(/^v(?=\d)/, ''),
    ...(platform === undefined ? {} : { platforms: [platform] }),
  }
}

/** A ref may follow as a word of its own. It becomes part of the source, because a tag may be called `latest`. */
function parseGitSource(text: string): WarmSource {
  const [source = '', ref, ...rest] = text.trim().split(/\s+/)
  if (rest.length > 0) throw invalid('expected git::https://HOST/PATH [REF]')
  if (ref === undefined) return { source }
  return { source: `${source}${source.includes('?') ? '&' : '?'}ref=${encodeURIComponent(ref)}` }
}

/** Modules have three parts besides a host, providers two. What is neither goes to the mirror as a provider: it says why. */
function sortByKind(sources: readonly WarmSource[]): WarmSources {
  const { provider: providers = [], module: modules = [] } = Object.groupBy(sources, ({ source }) => kindOf(source))
  const wrong = modules.find(({ platforms }) => platforms !== undefined)
  if (wrong !== undefined) throw invalid(`${wrong.source} is a module, and modules have no platforms`)
  return { providers, modules }
}

function kindOf(source: string): ItemAddress['kind'] {
  if (isRepositoryName(source)) return 'module'
  return attempt(() => parseItemAddress(source, DEFAULT_REGISTRIES.terraform).kind) ?? 'provider'
}

/** Sources in a text, one a line: a provider, or `module` and a module. Empty lines and what follows `#` do not count. */
export function parseWarmList(text: string, file: string): WarmSources {
  const providers: WarmSource[] = []
  const modules: WarmSource[] = []
  for (const [index, line] of text.split(/\r\n?|\n/).entries()) {
    const words = line.replace(/(?:^|\s)#.*$/s, '').trim()
    if (words === '') continue
    const [, module] = /^module\s+(.*)$/s.exec(words) ?? []
    try {
      const sources =
        module === undefined ? parseWarmWords([words]) : { providers: [], modules: [parseWarmSource(module)] }
      providers.push(...sources.providers)
      modules.push(...sources.modules)
    } catch (error) {
      throw invalid(`${file}:${index + 1}: ${messageOf(error)}`)
    }
  }
  return { providers, modules }
}

/** The ref of a call that names none. */
export const DEFAULT_REF = 'HEAD'

/** The directory of a call, if it can be part of a word in a list. `warm` rejects a whole list for one invalid line. */
export function findListableDirectory(directory = ''): string | undefined {
  const isName = (part: string): boolean => /^(?!\.\.?$)[\p{L}\p{M}\p{N}._~+=,()-]+$/u.test(part)
  return directory.length <= 200 && directory.split('/').every(isName) ? directory : undefined
}

/** The line for a call of a registry module or a repository. `version` may be a constraint or a ref. */
export function formatModuleLine(address: string, directory: string | undefined, version = DEFAULT_REF): string {
  const source = findListableDirectory(directory) === undefined ? address : `${address}//${directory}`
  return version === DEFAULT_REF ? `module ${source}` : `module ${source} ${version}`
}

function quote(input: string): string {
  return JSON.stringify(redactInput(input))
}

function invalid(problem: string): MirrorError {
  return new MirrorError('REQUEST_INVALID', problem, { problems: [problem] })
}
