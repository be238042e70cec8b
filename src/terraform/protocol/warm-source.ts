import { getErrorMessage, invalidRequestError, tryOrUndefined } from '../../base/errors.ts'
import { redactInput } from '../../base/redaction.ts'
import { DEFAULT_REGISTRIES } from './default-registry.ts'
import { type ItemAddress, parseItemAddress } from './item-address.ts'
import { findMirroredProgramByName, partialVersionToConstraint } from './programs.ts'
import { hasGitSourcePrefix } from './repository-address.ts'

/** A provider or module that is to be warmed, as the API takes it. */
export interface WarmRequestItem {
  readonly source: string
  /** Defaults to the newest version. */
  readonly version?: string
  /** Defaults to the platforms of the whole request. For providers only. */
  readonly platforms?: readonly string[]
}

export interface WarmRequestItems {
  readonly providers: readonly WarmRequestItem[]
  readonly modules: readonly WarmRequestItem[]
}

/**
 * Parses arguments such as `hashicorp/aws 5.100.0 linux_amd64 hashicorp/google@~> 6.0`. An argument without a slash
 * belongs to the address before it, unless it names a program.
 * @throws MirrorError `REQUEST_INVALID`
 */
export function parseWarmArguments(args: readonly string[]): WarmRequestItems {
  const texts: string[] = []
  for (const arg of args) {
    const isRef = hasGitSourcePrefix(texts.at(-1) ?? '') && !arg.includes('@')
    const isProgram = !isRef && findMirroredProgramByName(arg.replace(/[@\s].*/s, '')) !== undefined
    if (arg.includes('/') || isProgram || texts.length === 0) texts.push(arg)
    else texts.push(`${texts.pop()} ${arg}`)
  }
  return groupByKind(texts.map(parseWarmRequestItem))
}

/**
 * Parses an address and an optional version in Terraform's syntax: `hashicorp/aws`, `hashicorp/aws@5.100.0`,
 * `hashicorp/aws 5.100.0 linux_amd64`, `hashicorp/aws@latest` or `hashicorp/aws@~> 5.0`.
 * @throws MirrorError `REQUEST_INVALID`, also if the shell has truncated an unquoted constraint
 */
export function parseWarmRequestItem(text: string): WarmRequestItem {
  return parseItem(text, { isArgument: true })
}

/** Only an argument can be a directory, or have lost a part to the shell. */
function parseItem(text: string, { isArgument }: { isArgument: boolean }): WarmRequestItem {
  if (hasGitSourcePrefix(text)) return parseGitSource(text)
  const [, source = '', separator = '', rest = ''] = /^([^@\s]*)([@\s]?)(.*)$/s.exec(text.trim()) ?? []
  const [, version = '', platform] = /^(.*?)(?:(?<!\s)\s+([a-z0-9]+_[a-z0-9]+))?$/s.exec(rest.trim()) ?? []
  // In a URL, the part before `@` is a credential. It must not become an address, which later messages would repeat.
  const isUrl = /^[^/]*:(?!\d+\/)/.test(source) || rest.includes('/')
  if (isUrl) {
    throw invalidRequestError(
      `${quote(text)}: expected [HOST/]NAMESPACE/TYPE [VERSION], or git::https://HOST/PATH for a repository`,
    )
  }
  const isProgram = findMirroredProgramByName(source) !== undefined
  if (!source.includes('/') && !isProgram) {
    const hint = isArgument ? '; a directory begins with ./ or /' : ', such as hashicorp/aws 5.100.0'
    throw invalidRequestError(`${quote(text)}: expected NAMESPACE/TYPE [VERSION]${hint}`)
  }
  if (separator === '') return { source }
  // The shell treated an unquoted `>` as a redirection.
  if (!/[\da-z]/i.test(version)) {
    const example = `${redactInput(source)}@~> 5.0`
    const hint = isArgument ? `put it in quotes: '${example}'` : `expected a line such as ${example}`
    throw invalidRequestError(`${quote(source)}: the version is missing; ${hint}`)
  }
  if (version !== 'latest' && !/\d/.test(version)) {
    throw invalidRequestError(
      `${quote(source)}: ${quote(version)} is not a version; expected 5.100.0, '~> 5.0' or latest`,
    )
  }
  // People copy versions from release tags.
  return {
    source,
    version: (isProgram ? partialVersionToConstraint(version) : version).replace(/^v(?=\d)/, ''),
    ...(platform === undefined ? {} : { platforms: [platform] }),
  }
}

/** A ref may follow as a word of its own. It becomes part of the source, because a tag may be called `latest`. */
function parseGitSource(text: string): WarmRequestItem {
  const [source = '', ref, ...rest] = text.trim().split(/\s+/)
  if (rest.length > 0) throw invalidRequestError('expected git::https://HOST/PATH [REF]')
  if (ref === undefined) return { source }
  // The second word may be the rest of a password with a space, which messages recognize by its `@`.
  const encoded = encodeURIComponent(ref).replaceAll('%40', '@')
  return { source: `${source}${source.includes('?') ? '&' : '?'}ref=${encoded}` }
}

/**
 * Without the host, modules have three parts and providers two. An invalid address is sent as a provider, so that the
 * mirror reports the error.
 */
function groupByKind(sources: readonly WarmRequestItem[]): WarmRequestItems {
  const { provider: providers = [], module: modules = [] } = Object.groupBy(sources, ({ source }) => detectKind(source))
  const wrong = modules.find(({ platforms }) => platforms !== undefined)
  if (wrong !== undefined) throw invalidRequestError(`${wrong.source} is a module, and modules have no platforms`)
  return { providers, modules }
}

function detectKind(source: string): ItemAddress['kind'] {
  if (hasGitSourcePrefix(source)) return 'module'
  return tryOrUndefined(() => parseItemAddress(source, DEFAULT_REGISTRIES.terraform).kind) ?? 'provider'
}

/** The items of a list. `lines` has the line number of each item, at the same index. */
export interface WarmList {
  readonly items: WarmRequestItems
  readonly lines: Readonly<Record<keyof WarmRequestItems, readonly number[]>>
}

/** Parses one source per line: a provider, or `module` and a module. Ignores empty lines and `#` comments. */
export function parseWarmList(text: string, file: string): WarmRequestItems {
  return parseWarmListWithLines(text, (line) => `${file}:${line}`).items
}

/** Like `parseWarmList`. `locate` names a line in an error message. */
export function parseWarmListWithLines(text: string, locate: (line: number) => string): WarmList {
  const items = { providers: [] as WarmRequestItem[], modules: [] as WarmRequestItem[] }
  const lines = { providers: [] as number[], modules: [] as number[] }
  for (const [index, line] of text.split(/\r\n?|\n/).entries()) {
    const entry = line.replace(/(?:^|\s)#.*$/s, '').trim()
    if (entry === '') continue
    const [, module] = /^module\s+(.*)$/s.exec(entry) ?? []
    try {
      const item = parseItem(module ?? entry, { isArgument: false })
      const kind = module === undefined && groupByKind([item]).providers.length > 0 ? 'providers' : 'modules'
      items[kind].push(item)
      lines[kind].push(index + 1)
    } catch (error) {
      throw invalidRequestError(`${locate(index + 1)}: ${getErrorMessage(error)}`)
    }
  }
  return { items, lines }
}

/**
 * Adds the platforms of a whole request to the one that an item names, because in the API an item's platforms replace
 * those of the request. The default platform is not added.
 */
export function addRequestPlatforms<
  Item extends { readonly source: string; readonly platforms?: readonly string[] | undefined },
>(item: Item, platforms: readonly string[]): Item {
  if (item.platforms === undefined) return item
  return { ...item, platforms: [...new Set([...item.platforms, ...platforms])] }
}

/** The ref of a module call without a `ref`. */
export const DEFAULT_GIT_REF = 'HEAD'

/** Returns the directory if it is safe to write in a list. `warm` rejects a whole list for one invalid line. */
export function asWarmListSubdirectory(directory = ''): string | undefined {
  const isName = (part: string): boolean => /^(?!\.\.?$)[\p{L}\p{M}\p{N}._~+=,()-]+$/u.test(part)
  return directory.length <= 200 && directory.split('/').every(isName) ? directory : undefined
}

/** The line for a call of a registry module or a repository. `version` may be a constraint or a ref. */
export function formatWarmListModuleLine(
  address: string,
  directory: string | undefined,
  version = DEFAULT_GIT_REF,
): string {
  const source = asWarmListSubdirectory(directory) === undefined ? address : `${address}//${directory}`
  return version === DEFAULT_GIT_REF ? `module ${source}` : `module ${source} ${version}`
}

function quote(input: string): string {
  return JSON.stringify(redactInput(input))
}
