import { execFileSync } from 'node:child_process'
import { readFileSync, statSync } from 'node:fs'
import { tryOrUndefined } from '../../base/errors.ts'
import { NO_DEBUGGER_FLAG } from '../../base/runtime/service-signals.ts'
import { shellQuote } from '../../base/runtime/shell-quote.ts'
import {
  appendGitConfigParameters,
  GIT_FORWARDER_SECRET_HEADER,
  type GitForwardingSettings,
  isGitProtocolAllowed,
  parseGitConfigList,
  readGitOutput,
} from './git-configuration.ts'
import { needsUnmirroredRefs, parseGitArguments, probeForwarderGitUrl } from './git-routing.ts'

/**
 * `git-remote-helper SETTINGS_FILE ALIAS_PID REMOTE URL`. A git without a shim runs this when it connects to a module's
 * remote (see `git-module-rules.ts`). It prints a shell script that acts as a remote helper (gitremote-helpers(7)), for
 * either the forwarder or the host.
 */

/**
 * Takes git's options, and tells git that it is connected. Standard input and output then belong to `$service`, such as
 * `git-upload-pack`. Without -r, `read` removes the backslashes of a quoted value.
 */
const ACCEPT_CONNECT = `service= family=
while read command name value; do
  case $command:$name in
    capabilities:) printf 'option\\nconnect\\n\\n' ;;
    option:servpath) value=\${value#\\"}; service=\${value%\\"}; echo ok ;;
    option:family) family=-\${value#ipv}; echo ok ;;
    option:*) echo unsupported ;;
    *) break ;;
  esac
done
[ "$command" = connect ] || exit 0; service=\${service:-$name}; echo`

/** A program for Node.js that starts a push to `git://`, as gitprotocol-pack(5) describes. */
const PUSH_TO_DAEMON = `const [, host, path] = process.argv, { hostname, port } = url.urlToHttpOptions(new URL('git://' + host))
const request = 'git-receive-pack ' + path + '\\0host=' + host + '\\0', socket = net.connect(port ?? 9418, hostname)
socket.write((Buffer.byteLength(request) + 4).toString(16).padStart(4, '0') + request)
process.stdin.pipe(socket).pipe(process.stdout)`

const { env } = process
const [, , settingsFile = '', aliasPid = '', remote = '', given = ''] = process.argv
const user = parseGitConfigList(readGitOutput(['config', '--list', '--null'], env))
const values = new Map(user)
const url = findUrl()

process.stdout.write(((await connectToForwarder()) ?? connectToHost()).join('\n'))

/**
 * The URL after the user's `insteadOf` rules. Git applies only one rule, and in the bare repositories of Terragrunt's
 * store, that may have been ours.
 */
function findUrl(): string {
  if (remote !== 'origin') return applyUserRules(given)
  const isBare = values.get('core.bare') === 'true'
  return isBare ? applyUserRules(values.get('remote.origin.url') ?? given) : given
}

function applyUserRules(original: string): string {
  return readGitOutput(['--git-dir=/dev/null', 'ls-remote', '--get-url', '--', original], env).trimEnd()
}

async function connectToForwarder(): Promise<string[] | undefined> {
  // Another user cannot read the settings.
  const settings = tryOrUndefined(() => JSON.parse(readFileSync(settingsFile, 'utf8')) as GitForwardingSettings)
  if (settings === undefined || !isDownload() || !isGitProtocolAllowed('http', user, env)) return undefined
  const target = await probeForwarderGitUrl(url, settings)
  if (target === undefined) return undefined
  const section = `http.${settings.url}`
  const added = [`${section}.proxy=`, `${section}.extraHeader=${GIT_FORWARDER_SECRET_HEADER}: ${settings.secret}`]
  return [
    `export GIT_CONFIG_PARAMETERS=${shellQuote(appendGitConfigParameters(added, env))}`,
    startHelper('http', target),
  ]
}

/** A remote helper must choose its connection before git tells it whether to fetch or to push. */
function isDownload(): boolean {
  const { command, args } = parseGitArguments(readParentCommand(aliasPid).slice(1))
  return (command === 'clone' || command === 'fetch') && !needsUnmirroredRefs(command, args)
}

/** Empty if the system does not expose it. */
function readParentCommand(pid: string): string[] {
  const ps = (field: string, of: string) =>
    execFileSync('/bin/ps', ['-ww', '-o', `${field}=`, '-p', of], { timeout: 10_000 })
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

/** Connects as git would by itself. */
function connectToHost(): string[] {
  // Git passes the name of a remote that has no URL. Connecting to that would start this program again.
  if (url === 'origin') return [`echo 'fatal: this repository has no remote "origin"' >&2; exit 128`]
  const [, scheme] = /^([\w+.-]+):\/\//.exec(url) ?? []
  if (scheme === 'http' || scheme === 'https') return [startHelper(scheme, url)]

  const parsed = readGitOutput(['fetch-pack', '--diag-url', url], env)
  const field = (name: string): string => new RegExp(`^Diag: ${name}=(.*)`, 'm').exec(parsed)?.[1] ?? ''
  const [protocol, host, path] = [field('protocol'), field('userandhost'), field('path')]
  const begin = [
    'unset $(git rev-parse --local-env-vars)',
    `export GIT_PROTOCOL=version=${shellQuote(values.get('protocol.version') ?? '2')}`,
    ACCEPT_CONNECT,
  ]
  if (protocol === 'ssh' && !host.startsWith('-')) return [...begin, ...startSsh(host, field('port'), path)]

  // Git rejects a malformed URL here, and a protocol that is forbidden, as most are for submodules.
  const check = `git ls-remote -- ${shellQuote(url)} HEAD </dev/null >/dev/null || exit`
  if (protocol === '' && scheme !== undefined) return [check, startHelper(scheme, url)]
  if (protocol === 'file' && !tryOrUndefined(() => statSync(path).isFile()))
    return [check, ...begin, `exec /bin/sh -c "$service "${shellQuote(shellQuote(path))}`]
  // For git:// and bundles, git has no program that could take over the connection, so a fetch reads a copy.
  const node = [process.execPath, NO_DEBUGGER_FLAG]
  const push = [...node, '-e', PUSH_TO_DAEMON, '--', field('hostandport'), path].map(shellQuote).join(' ')
  return [
    `copy=$(mktemp -d "$GIT_DIR/copy-XXXXXX") || exit; trap 'rm -rf "$copy"' EXIT`,
    `(unset GIT_DIR GIT_WORK_TREE; git clone --quiet --mirror -- ${shellQuote(url)} "$copy") </dev/null || exit`,
    ...begin,
    `if [ "$name" = git-receive-pack ]; then ${protocol === 'git' ? `NODE_OPTIONS= ${push}` : 'false'}; else git "\${name#git-}" "$copy"; fi`,
  ]
}

/** Follows `ssh.variant` in git-config(1). */
function startSsh(host: string, port: string, path: string): string[] {
  const command = env.GIT_SSH_COMMAND ?? values.get('core.sshcommand') ?? shellQuote(env.GIT_SSH ?? 'ssh')
  const [, byName = 'auto'] = /^(?:'[^']*\/|\S*\/|['"])?(ssh|plink)(?:\.exe)?['"]?(?:\s|$)/.exec(command) ?? []
  const variant = env.GIT_SSH_VARIANT ?? values.get('ssh.variant') ?? byName
  const ssh = `/bin/sh -c ${shellQuote(`${command} "$@"`)} ssh`
  const portOption = port === 'NONE' ? [] : [/plink|putty/.test(variant) ? '-P' : '-p', port]
  const destination = [...portOption, host].map(shellQuote).join(' ')
  const isOpenSsh = variant === 'auto' ? `${ssh} -G ${destination} </dev/null >/dev/null 2>&1` : variant === 'ssh'
  return [
    `if ${isOpenSsh}; then set -- -o SendEnv=GIT_PROTOCOL; else set --; fi`,
    `exec ${ssh} "$@" $family ${destination} "$service "${shellQuote(shellQuote(path))}`,
  ]
}

function startHelper(name: string, address: string): string {
  return `exec git ${[`remote-${name}`, remote, address].map(shellQuote).join(' ')}`
}
