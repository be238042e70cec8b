import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import {
  addGitParameters,
  allowsProtocol,
  type GitSettings,
  parseGitConfiguration,
  queryGit,
  SECRET_HEADER,
  withoutGitInclude,
} from './git-configuration.ts'
import { findServedTarget, needsOtherRefs, parseGitCall } from './git-routing.ts'

/*
 * The program that a git without a shim runs when it connects to the remote of a module (see `git-module-rules.ts`):
 * `git-remote-helper SETTINGS_FILE ALIAS_PID REMOTE URL [RULES_FILE]`. It prints a shell command that starts one of git's own
 * remote helpers, for the forwarder or for the host. RULES_FILE is given if its rules have displaced the user's `insteadOf` rules.
 */

/** Git has no remote helper for `git://`. */
const TCP_CLIENT =
  'process.stdin.pipe(net.connect(...process.argv.slice(1))).on("end", process.exit).pipe(process.stdout)'

const { env } = process
const [, , settingsFile = '', aliasPid = '', remote = '', givenUrl = '', rulesFile] = process.argv
const settings = JSON.parse(readFileSync(settingsFile, 'utf8')) as GitSettings
const user = parseGitConfiguration(queryGit(['config', '--list', '--null'], env))
const url = rulesFile
  ? queryGit(['ls-remote', '--get-url', '--', givenUrl], withoutGitInclude(rulesFile, env)).trimEnd()
  : givenUrl

const target = isDownload() && allowsProtocol('http', user, env) ? await findServedTarget(url, settings) : undefined
process.stdout.write(target === undefined ? connectToHost() : connectToForwarder(target))

/** A remote helper must choose its connection before git tells it whether to fetch or to push. */
function isDownload(): boolean {
  const { command, args } = parseGitCall(readParentCommand(aliasPid).slice(1))
  return (command === 'clone' || command === 'fetch') && !needsOtherRefs(args)
}

/** Empty if the system does not tell. */
function readParentCommand(pid: string): string[] {
  const ps = (field: string, of: string) =>
    execFileSync('/bin/ps', ['-ww', '-o', `${field}=`, '-p', of])
      .toString()
      .trim()
  try {
    if (process.platform !== 'linux') return ps('args', ps('ppid', pid)).split(' ')
    const [, parent] = /^PPid:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8')) ?? []
    return readFileSync(`/proc/${parent}/cmdline`, 'utf8').split('\0')
  } catch {
    return []
  }
}

function connectToForwarder(target: string): string {
  const section = `http.${settings.url}`
  const added = [`${section}.proxy=`, `${section}.extraHeader=${SECRET_HEADER}: ${settings.secret}`]
  return `export GIT_CONFIG_PARAMETERS=${shellQuote(addGitParameters(added, env))}; ${startHelper('http', target)}`
}

/** Connects as git would by itself. */
function connectToHost(): string {
  const [, helper, address = url] =
    /^(?!(?:ssh|git|file|git\+ssh|ssh\+git):\/\/)([\w+.-]+):(?:\/\/|:(.*))/.exec(url) ?? []
  if (helper !== undefined) return startHelper(helper, address)

  const parsed = queryGit(['fetch-pack', '--diag-url', url], env)
  const field = (name: string): string => new RegExp(`^Diag: ${name}=(.*)`, 'm').exec(parsed)?.[1] ?? ''
  // The syntax of git-remote-ext(1), where %S is the service.
  const words = (...all: string[]): string => all.map((word) => word.replaceAll(/[% ]/g, '%$&')).join(' ')
  const [protocol, path] = [field('protocol'), field('path')]
  if (protocol === 'file') return startHelper('ext', `git %s ${words(path)}`)
  if (protocol === 'git') {
    const { host, hostname, port } = new URL(url)
    const client = words(process.execPath, '-e', TCP_CLIENT, port || '9418', hostname)
    return startHelper('ext', `${client} %G${words(path)} %V${host}`)
  }
  const [host, port] = [field('userandhost'), field('port')]
  if (!/^[^-]/.test(host)) return `echo ${shellQuote(`terramirror: the URL of ${remote} is not valid`)} >&2; exit 1`
  const ssh = env.GIT_SSH_COMMAND ?? new Map(user).get('core.sshcommand') ?? shellQuote(env.GIT_SSH ?? 'ssh')
  const client = words('/bin/sh', '-c', `${ssh} "$@"`, 'ssh', ...(port === 'NONE' ? [] : ['-p', port]), host)
  return startHelper('ext', `${client} %S${words(` ${shellQuote(path)}`)}`)
}

function startHelper(name: string, address: string): string {
  return `exec git ${[`remote-${name}`, remote, address].map(shellQuote).join(' ')}`
}
