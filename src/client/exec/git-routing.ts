import { once } from 'node:events'
import { get, type IncomingMessage } from 'node:http'
import { REVALIDATE_GIT_REFS_HEADER } from '../../terraform/protocol/git-rules.ts'
import { GIT_FORWARDER_SECRET_HEADER, type GitForwardingSettings } from './git-configuration.ts'

/*
 * Decides whether the mirror serves a call of git. The shim and the remote helper share this decision.
 */

/** Git's own options whose value may be the next argument. */
export const GIT_OPTIONS_WITH_VALUE = [
  '-C',
  '-c',
  '--git-dir',
  '--work-tree',
  '--namespace',
  '--config-env',
  '--attr-source',
]
/** Names refs other than branches and tags, in full or as `pull/7/head`. */
const UNMIRRORED_REFS = /(?:^|[=+])refs\/(?!heads|tags)|^(?:pull|pull-requests|merge-requests|changes)\/[\d*]/

/** Splits the arguments of `git OPTIONS… COMMAND ARGS…`. */
export function parseGitArguments(argv: readonly string[]): { options: string[]; command: string; args: string[] } {
  let position = 0
  while (argv[position]?.startsWith('-')) position += GIT_OPTIONS_WITH_VALUE.includes(argv[position] ?? '') ? 2 : 1
  const [command = '', ...args] = argv.slice(position)
  return { options: argv.slice(0, position), command, args }
}

/** The mirror lists only branches and tags. */
export function needsUnmirroredRefs(command: string, args: readonly string[]): boolean {
  // A fetch of all refs gets what the mirror has, so that it works on a runner that reaches only the mirror.
  const named = command === 'ls-remote' ? args : args.filter((arg) => !/^\+?refs\/\*/.test(arg))
  return named.some((arg) => arg === '--mirror' || UNMIRRORED_REFS.test(arg))
}

/** The URL of a repository at the forwarder; undefined if no route covers it. */
export function findForwarderGitUrl(url: string, { routes }: GitForwardingSettings): string | undefined {
  for (const variant of [url, url.replace(/^https:\/\/[^/]*@/, 'https://')]) {
    const route = routes.find(({ prefix }) => variant.startsWith(prefix))
    if (route !== undefined) return route.target + variant.slice(route.prefix.length)
  }
  return undefined
}

/**
 * Like `findForwarderGitUrl`, but also undefined if the forwarder redirects to the host. It sends git's first request,
 * which also makes the mirror fetch recent pushes. An error is left for git to show, because it may come from the
 * mirror's policy.
 */
export async function probeForwarderGitUrl(url: string, settings: GitForwardingSettings): Promise<string | undefined> {
  const target = findForwarderGitUrl(url, settings)
  if (target === undefined) return undefined
  const headers = {
    [GIT_FORWARDER_SECRET_HEADER]: settings.secret,
    'git-protocol': 'version=2',
    [REVALIDATE_GIT_REFS_HEADER]: 'true',
  }
  const request = get(`${target.replace(/\/$/, '')}/info/refs?service=git-upload-pack`, { headers, agent: false })
  const [response] = (await once(request, 'response').catch(() => [])) as [IncomingMessage?]
  return response?.on('error', () => undefined).resume().statusCode === 302 ? undefined : target
}
