import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { MirrorError } from '../../../base/errors.ts'
import { readTextFile } from '../../../base/files/text-file.ts'
import { dropExpiredCas, listDefaultRootCas } from '../../../base/net/ca-certificates.ts'
import { NO_DEBUGGER_FLAG } from '../../../base/runtime/service-signals.ts'
import { shellQuote } from '../../../base/runtime/shell-quote.ts'
import type { GitCredentials } from '../git-credentials.ts'
import type { GitEnvironment } from './git-command.ts'
import type { GitEgressProxy } from './git-egress-proxy.ts'
import { findGitHostLogin } from './git-login.ts'

export interface GitEnvironmentParts {
  /** A directory for this fetch only. The caller deletes it. */
  readonly directory: string
  readonly proxy: GitEgressProxy
  /** By `host[:port]`, as configured. */
  readonly credentials: ReadonlyMap<string, GitCredentials>
  /** PEM texts, added to the public roots. */
  readonly ca: readonly string[]
  readonly userAgent: string
  /** For tests: allows `file:` URLs. */
  readonly allowFile: boolean
}

/**
 * Harmless defects in old histories, such as authors and dates in formats that git no longer writes. A plain clone
 * ignores them too. A repository with any other defect is rejected.
 */
const IGNORED_FSCK_ERRORS = [
  'missingTaggerEntry',
  'zeroPaddedFilemode',
  'zeroPaddedDate',
  'badTimezone',
  'badDate',
  'badDateOverflow',
  'badEmail',
  'badName',
  'badTagName',
  'missingEmail',
  'missingNameBeforeEmail',
  'missingSpaceBeforeDate',
  'missingSpaceBeforeEmail',
  'multipleAuthors',
]

/**
 * Keeps git from reading any configuration file but that of a repository which a command names. Without `GIT_DIR`, a
 * command such as `ls-remote` would obey a checkout that encloses the data directory, and use its login.
 */
export const NO_OUTSIDE_GIT_CONFIG: GitEnvironment = {
  GIT_CONFIG_NOSYSTEM: '1',
  GIT_CONFIG_GLOBAL: '/dev/null',
  GIT_DIR: '/dev/null',
}

/** How git checks and stores the objects that it fetches. */
export const GIT_OBJECT_CONFIG: readonly (readonly [key: string, value: string])[] = [
  ['fetch.fsckObjects', 'true'],
  ...IGNORED_FSCK_ERRORS.map((fault) => [`fetch.fsck.${fault}`, 'ignore'] as const),
  ['fetch.recurseSubmodules', 'false'],
  ['submodule.recurse', 'false'],
  // Keep objects in packs. One file for each of millions of objects could use up the inodes of the disk.
  ['fetch.unpackLimit', '1'],
  ['transfer.bundleURI', 'false'],
  ['pack.threads', '1'],
  // Larger files are streamed instead of loaded into memory.
  ['core.bigFileThreshold', '16m'],
  ['gc.auto', '0'],
  ['maintenance.auto', 'false'],
  ['safe.directory', '*'],
  // Git 3 would create reftables, which older versions cannot open.
  ['init.defaultRefFormat', 'files'],
]

/**
 * Creates the complete environment of `git` for one fetch. Git reads no system or user configuration, runs no hook,
 * filter, helper or prompt, uses only https and ssh, and connects only through our proxy. Secrets are in files in the
 * directory (mode 0600) and in the environment, never in arguments.
 */
export async function prepareGitFetchEnvironment(parts: GitEnvironmentParts): Promise<GitEnvironment> {
  const { directory, proxy } = parts
  const files = {
    ca: join(directory, 'ca.pem'),
    credentials: join(directory, 'credentials'),
    ssh: join(directory, 'ssh_config'),
  }
  const hostCas = [...parts.credentials.values()].flatMap(({ ca }) => ca ?? [])
  // All hosts share the file, so one host's expired CA could hide the renewal that another host sends.
  const configuredCas = dropExpiredCas([...parts.ca, ...hostCas].join('\n'))
  // The data directory may be in someone's repository, and a crash leaves these secrets until the next start.
  await writeFile(join(directory, '.gitignore'), '*\n')
  await writeFile(files.ca, [...listDefaultRootCas(), configuredCas].join('\n'), { mode: 0o600 })
  await writeFile(files.credentials, credentialLines(parts.credentials), { mode: 0o600 })
  await writeFile(files.ssh, await sshConfig(parts), { mode: 0o600 })
  const settings = gitSettings({ ...parts, files })
  return {
    PATH: process.env.PATH ?? '/usr/local/bin:/usr/bin:/bin',
    HOME: directory,
    XDG_CONFIG_HOME: directory,
    TMPDIR: directory,
    LC_ALL: 'C',
    ...NO_OUTSIDE_GIT_CONFIG,
    GIT_ATTR_NOSYSTEM: '1',
    GIT_TERMINAL_PROMPT: '0',
    GIT_ASKPASS: 'false',
    SSH_ASKPASS: 'false',
    GIT_ALLOW_PROTOCOL: parts.allowFile ? 'https:ssh:file' : 'https:ssh',
    GIT_PROTOCOL_FROM_USER: '0',
    GIT_NO_REPLACE_OBJECTS: '1',
    GIT_NO_LAZY_FETCH: '1',
    GIT_SSH_COMMAND: `ssh -F ${shellQuote(files.ssh)}`,
    GIT_SSH_VARIANT: 'ssh',
    TERRAMIRROR_TUNNEL: `${proxy.credentials}@127.0.0.1:${proxy.port}`,
    GIT_CONFIG_COUNT: String(settings.length),
    ...Object.fromEntries(
      settings.flatMap(([key, value], index) => [
        [`GIT_CONFIG_KEY_${index}`, key],
        [`GIT_CONFIG_VALUE_${index}`, value],
      ]),
    ),
  }
}

function gitSettings(
  parts: GitEnvironmentParts & { files: { ca: string; credentials: string } },
): (readonly [key: string, value: string])[] {
  const { proxy, files, userAgent } = parts
  return [
    ['core.hooksPath', '/dev/null'],
    ['core.fsmonitor', 'false'],
    ['core.attributesFile', '/dev/null'],
    ['http.proxy', `http://${proxy.credentials}@127.0.0.1:${proxy.port}`],
    ['http.proxyAuthMethod', 'basic'],
    ['http.sslVerify', 'true'],
    // Follows redirects of the first request only. This also rules out alternates (objects in other repositories).
    ['http.followRedirects', 'initial'],
    ['http.sslCAInfo', files.ca],
    ['http.userAgent', formatGitUserAgent(userAgent)],
    ['http.lowSpeedLimit', '1000'],
    ['http.lowSpeedTime', '60'],
    ['credential.helper', ''],
    ['credential.helper', `store --file=${shellQuote(files.credentials)}`],
    ['credential.useHttpPath', 'false'],
    ['protocol.version', '2'],
    ...GIT_OBJECT_CONFIG,
  ]
}

/** Some hosts recognize git by this prefix, and send everyone else a web page. */
export function formatGitUserAgent(userAgent: string): string {
  return `git/2.0 (${userAgent})`
}

function credentialLines(credentials: ReadonlyMap<string, GitCredentials>): string {
  return [...credentials]
    .map(([host, known]) => {
      const login = findGitHostLogin(host, known)
      return login === undefined
        ? ''
        : `https://${[login.user, login.password].map(encodeURIComponent).join(':')}@${host}\n`
    })
    .join('')
}

/** The `host[:port]` under which ssh credentials are configured. Port 22 is left out. */
export function formatSshHost({ hostname, port }: URL): string {
  return port === '' || port === '22' ? hostname : `${hostname}:${port}`
}

/** The ssh configuration, with key and known hosts of each host. Hosts without them cannot be reached by ssh. */
async function sshConfig({ directory, credentials }: GitEnvironmentParts): Promise<string> {
  const connect = fileURLToPath(
    new URL(import.meta.url.endsWith('.ts') ? './ssh-connect.ts' : './ssh-connect.js', import.meta.url),
  )
  const lines: string[] = []
  let count = 0
  for (const [host, { sshKeyFile, knownHostsFile }] of credentials) {
    if (sshKeyFile === undefined || knownHostsFile === undefined) continue
    // ssh rejects keys that other users can read, which mounted secrets often are.
    const key = join(directory, `key-${count}`)
    await copyKey(host, sshKeyFile, key)
    // Without this file only its host fails, and that error names the setting.
    const knownHosts = join(directory, `known-hosts-${count}`)
    await writeForSsh(knownHosts, await readTextFile(knownHostsFile).catch(() => ''))
    count += 1
    const [, name = host, port = '22'] = /^(.*?)(?::(\d+))?$/.exec(host) ?? []
    lines.push(`Match originalhost ${name.replace(/^\[|\]$/g, '')} exec "test %p = ${port}"`)
    lines.push(`  IdentityFile "${escapePercent(key)}"`, `  UserKnownHostsFile "${escapePercent(knownHosts)}"`)
  }
  return [
    ...lines,
    'Host *',
    '  BatchMode yes',
    '  StrictHostKeyChecking yes',
    '  UpdateHostKeys no',
    '  UserKnownHostsFile /dev/null',
    '  GlobalKnownHostsFile /dev/null',
    '  IdentitiesOnly yes',
    '  IdentityAgent none',
    '  ForwardAgent no',
    '  ForwardX11 no',
    '  ClearAllForwardings yes',
    '  PermitLocalCommand no',
    '  ControlMaster no',
    '  PreferredAuthentications publickey',
    '  ServerAliveInterval 15',
    '  ServerAliveCountMax 4',
    `  ProxyCommand ${escapePercent(shellQuote(process.execPath))} ${NO_DEBUGGER_FLAG} ${escapePercent(shellQuote(connect))} %h %p`,
    '',
  ].join('\n')
}

async function copyKey(host: string, from: string, to: string): Promise<void> {
  try {
    await writeForSsh(to, await readTextFile(from))
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? ` (${String(error.code)})` : ''
    const key = `hosts.${host}.sshKeyFile`
    throw new MirrorError('CONFIGURATION', `${key}: ${from} cannot be read${code}`, { key }, error)
  }
}

/** ssh reads only UTF-8, and rejects a key with CRLF line endings. */
function writeForSsh(file: string, text: string): Promise<void> {
  return writeFile(file, text.replaceAll('\r\n', '\n'), { mode: 0o600 })
}

/** Escapes percent signs for ssh. */
function escapePercent(text: string): string {
  return text.replaceAll('%', '%%')
}
