import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { basename, dirname, resolve } from 'node:path'
import { REVALIDATE_HEADER } from '../../terraform/protocol/git-rules.ts'
import {
  allowsHttp,
  formatGitConfiguration,
  type GitConfiguration,
  type GitRoute,
  type GitSettings,
  listSafeRoutes,
  parseGitConfiguration,
  queryGit,
  SECRET_HEADER,
} from './git-configuration.ts'

/*
 * The program that the `git` shim runs before a call that may download a module: `route-git SETTINGS_FILE GIT_ARGUMENTS…`.
 * It prints the path of a configuration file for that call, or nothing if git must run as it would without `exec`.
 */

/** Git's own options whose value may be the next argument. */
const WITH_VALUE = new Set(['-C', '-c', '--git-dir', '--work-tree', '--namespace', '--config-env', '--attr-source'])
/** The git directories of downloads: of clients, of Terragrunt wherever its cache is, and of the library that both use. */
const DOWNLOAD = /\/(?:\.terraform|\.terragrunt-(?:cache|stack)|terragrunt\/cas|[\w-]{27}\/[\w-]{27}|getter\d+\/temp)\//
/** Names refs other than branches and tags, in full or as `pull/7/head`. */
const OTHER_REFS = /(?:^|[=+])refs\/(?!heads|tags)|^(?:pull|pull-requests|merge-requests|changes)\/[\d*]/

const [, , settingsFile = '', ...words] = process.argv
const settings = JSON.parse(readFileSync(settingsFile, 'utf8')) as GitSettings
let position = 0
while (words[position]?.startsWith('-')) position += WITH_VALUE.has(words[position] ?? '') ? 2 : 1
const [command = '', ...args] = words.slice(position)

const rules = isDownload() ? await findRules() : undefined
if (rules !== undefined) {
  const file = `${settingsFile}-${randomUUID()}`
  writeFileSync(file, rules, { mode: 0o600 })
  process.stdout.write(file)
  // Asking the host instead would fail on a runner that reaches only the mirror.
  if (command === 'ls-remote' && listsAllRefs())
    process.stderr.write('terramirror: the mirror lists only branches and tags; name other refs, as in "refs/pull/*"\n')
}

/** Queries git with the options of the call. A clone does not read the configuration of the repository around it. */
function git(...query: string[]): string {
  const env = command === 'clone' ? { ...process.env, GIT_DIR: '/dev/null' } : process.env
  return queryGit([...words.slice(0, position), ...query], env)
}

/** The user's own repositories are left alone. So are requests for refs that the mirror does not list. */
function isDownload(): boolean {
  if (command === 'clone' || command === 'ls-remote')
    return !args.some((arg) => /^--(?:get-url|mirror)$/.test(arg) || OTHER_REFS.test(arg))
  if (!['fetch', 'pull', 'submodule'].includes(command)) return false
  const directory = git('rev-parse', '--absolute-git-dir')
  const { TF_DATA_DIR: data } = process.env
  return DOWNLOAD.test(directory) || (!!data && directory.includes(`/${basename(data)}/modules/`))
}

function listsAllRefs(): boolean {
  const [, ...patterns] = args.filter((arg) => !arg.startsWith('-'))
  const isNarrowed = args.some((arg) => /^-(?:-heads|-branches|-tags|q?[hbt]+q?)$/.test(arg))
  return !isNarrowed && (patterns.length === 0 || patterns.includes('*'))
}

async function findRules(): Promise<string | undefined> {
  const user = parseGitConfiguration(git('config', '--list', '--null'))
  if (!allowsHttp(user, process.env)) return undefined
  const urls = listUrls(user)
  if (command === 'clone' && hasConditionalRule(urls)) return undefined
  const known = await Promise.all(urls.map(findRoute))
  // The URLs of submodules are known only after their parent has arrived.
  const isRecursive = command === 'submodule' ? known.length > 0 : args.some((arg) => arg.startsWith('--recurs'))
  if (!isRecursive && !known.some(({ target }) => target.startsWith(settings.url))) return undefined
  const routes = [...known, ...(isRecursive ? listSafeRoutes(settings, user) : [])]
  return formatGitConfiguration(routes, settings, { user, env: process.env })
}

/** Whether an `includeIf` file leads to another repository. Git knows only during the clone if such a file applies. */
function hasConditionalRule(urls: readonly string[]): boolean {
  const listed = git('config', '--show-origin', '--type=path', '--null', '--get-regexp', '^includeif\\..*\\.path$')
  return [...listed.matchAll(/[^:]*:([^\0]*)\0.*\n([^\0]*)\0/g)].some(([, parent = '', file = '']) => {
    const include = `include.path=${resolve(dirname(parent), file)}`
    return urls.some((url) => findTarget(applyRules(url, '-c', include)) !== findTarget(applyRules(url)))
  })
}

function listUrls(user: GitConfiguration): string[] {
  const given = args.filter((arg) => !arg.startsWith('-') && arg.includes(':'))
  if (command === 'clone' || command === 'ls-remote') return given
  const origin = new Map(user).get('remote.origin.url')
  if (command !== 'submodule') return origin === undefined ? given : [origin, ...given]
  const file = `${git('rev-parse', '--show-toplevel').trimEnd()}/.gitmodules`
  return parseGitConfiguration(git('config', '--file', file, '--list', '--null')).flatMap(([key, url]) =>
    key.endsWith('.url') ? [resolveSubmodule(url, origin ?? '')] : [],
  )
}

function resolveSubmodule(url: string, parent: string): string {
  const [steps] = /^(?:\.\.?\/)+/.exec(url) ?? []
  if (steps === undefined) return url
  const parts = parent.replace(/\/?$/, '/').split(/(?<=[/:])/)
  return parts.slice(0, parts.length - (steps.match(/\.\./g)?.length ?? 0)).join('') + url.slice(steps.length)
}

/** Leads to the forwarder if the mirror serves what the user's own rules make of `url`, and else to where they lead. */
async function findRoute(url: string): Promise<GitRoute> {
  const effective = applyRules(url)
  const target = findTarget(effective)
  return { prefix: url, target: target === undefined || (await isRedirected(target)) ? effective : target }
}

function applyRules(url: string, ...options: string[]): string {
  return git(...options, 'ls-remote', '--get-url', '--', url).trimEnd() || url
}

/** The URL of a repository at the forwarder; undefined if the mirror does not serve it. */
function findTarget(url: string): string | undefined {
  for (const spelling of [url, url.replace(/^https:\/\/[^/]*@/, 'https://')]) {
    const route = settings.routes.find(({ prefix }) => spelling.startsWith(prefix))
    if (route !== undefined) return route.target + spelling.slice(route.prefix.length)
  }
  return undefined
}

/** Sends git's first request, which also makes the mirror fetch what was just pushed. An error is left for git to show, because it may be the mirror's policy. */
async function isRedirected(target: string): Promise<boolean> {
  const headers = { [SECRET_HEADER]: settings.secret, 'git-protocol': 'version=2', [REVALIDATE_HEADER]: 'true' }
  const request = get(`${target.replace(/\/$/, '')}/info/refs?service=git-upload-pack`, { headers, agent: false })
  const [response] = (await once(request, 'response').catch(() => [])) as [IncomingMessage?]
  return response?.on('error', () => undefined).resume().statusCode === 302
}
