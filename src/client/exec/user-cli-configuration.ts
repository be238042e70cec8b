import { existsSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { parseOrUndefined } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { parseCliConfig } from '../../terraform/hcl/cli-config/cli-config.ts'
import { formatHcl1 } from '../../terraform/hcl/cli-config/hcl1-format.ts'
import { parseHcl1 } from '../../terraform/hcl/cli-config/hcl1-syntax.ts'
import type { Hcl1Item } from '../../terraform/hcl/cli-config/hcl1-tree.ts'
import { HclFileError } from '../../terraform/hcl/hcl-file-error.ts'
import type { TerraformOrTofu } from '../../terraform/protocol/client-configuration.ts'
import { type Hostname, parseHostname } from '../../terraform/protocol/hostname.ts'
import { findHomeDirectory } from '../user-directories.ts'
import { listTofuSystemDirectories, readsTofuSystemDirectories } from './tofu-system-configuration.ts'

/**
 * Everything in the CLI configuration files that the client would read without `exec`, merged by the client's rules.
 * A file that the client would ignore is left out here too, with a call of `warn`. `argv` is the client's command,
 * if that is known.
 */
export async function readUserCliConfiguration(
  client: TerraformOrTofu,
  env: NodeJS.ProcessEnv,
  warn: (text: string) => void,
  argv?: readonly string[],
): Promise<Hcl1Item[]> {
  const merged: Hcl1Item[] = []
  for (const file of await listCliConfigFiles(client, env, argv)) {
    try {
      const text = await readFile(file, 'utf8')
      parseCliConfig(text, client)
      // For an argument such as plugin_cache_dir, the first file wins. For blocks, the last one does.
      const isSet = (item: Hcl1Item) =>
        'text' in item.value && merged.some((each) => getItemName(each) === getItemName(item))
      const items = parseHcl1(text).root.items.filter((item) => !isSet(item))
      merged.push(...items.map((item) => resolvePaths(item, dirname(file))))
    } catch (error) {
      const reason = error instanceof HclFileError ? `line ${error.line ?? 1} is not valid` : getErrnoCode(error)
      if (reason === undefined) throw error
      if (reason !== 'ENOENT' || file === findOverride(env)) warn(`ignoring the CLI configuration ${file} (${reason})`)
    }
  }
  return merged
}

/**
 * For a client that is not known in advance: the likely client's configuration, plus the other's credentials. If both
 * have a token for a host, the likely client's comes last and wins.
 */
export async function readTerraformAndTofuCliConfig(
  likely: TerraformOrTofu,
  env: NodeJS.ProcessEnv,
  warn: (text: string) => void,
): Promise<Hcl1Item[]> {
  const own = await readUserCliConfiguration(likely, env, warn)
  const other = await readUserCliConfiguration(likely === 'tofu' ? 'terraform' : 'tofu', env, () => undefined)
  const formatSources = (items: Hcl1Item[]) =>
    formatHcl1(items.filter((item) => getItemName(item) === 'provider_installation'))
  if (formatSources(own) !== formatSources(other))
    warn(
      `terraform and tofu have different provider_installation blocks. A client that is started by its full path gets the block of ${likely}; set TF_CLI_CONFIG_FILE to choose`,
    )
  const isNew = (item: Hcl1Item): boolean => !own.some((each) => isDeepStrictEqual(each, item))
  return [...other.filter((item) => getItemName(item) === 'credentials' && isNew(item)), ...own]
}

/**
 * The tokens in both clients' `credentials` blocks, by registry. Omits a registry with a `host` block, because its
 * token may be meant for the server that the block names.
 */
export async function readCliConfigurationTokens(env: NodeJS.ProcessEnv): Promise<Map<Hostname, string>> {
  const tokens = new Map<Hostname, string>()
  if (await isCliConfigurationPiped(env)) return tokens
  const toHostname = (label: string) => parseOrUndefined(() => parseHostname(label))
  for (const client of ['tofu', 'terraform'] as const) {
    const items = await readUserCliConfiguration(client, env, () => undefined)
    const { credentials, hosts } = parseCliConfig(formatHcl1(items), client)
    const redirected = hosts.map(({ label }) => toHostname(label))
    for (const { label, token } of credentials) {
      const hostname = toHostname(label)
      if (hostname && token && !redirected.includes(hostname)) tokens.set(hostname, token)
    }
  }
  return tokens
}

/** OpenTofu resolves these paths against the configuration's directory, and the client gets a copy elsewhere. */
function resolvePaths(item: Hcl1Item, directory: string): Hcl1Item {
  const { value } = item
  if (value.kind === 'object')
    return { ...item, value: { ...value, items: value.items.map((each) => resolvePaths(each, directory)) } }
  if (value.kind !== 'list' || item.keys.at(-1) !== 'docker_style_config_files') return item
  const values = value.values.map((each) =>
    each.kind === 'text' ? { ...each, text: resolve(directory, each.text) } : each,
  )
  return { ...item, value: { ...value, values } }
}

function getItemName({ keys }: Hcl1Item): string | undefined {
  return keys[0]?.toLowerCase()
}

/** The client's own directory in the user's home: `~/.terraform.d`. */
export function findTerraformUserDirectory(): string {
  return process.platform === 'win32'
    ? join(process.env.APPDATA ?? '', 'terraform.d')
    : join(findHomeDirectory(), '.terraform.d')
}

/** A pipe can be read only once, and that must be for the client. */
export async function isCliConfigurationPiped(env: NodeJS.ProcessEnv): Promise<boolean> {
  return (await stat(findOverride(env) ?? '').catch(() => undefined))?.isFIFO() ?? false
}

function findOverride(env: NodeJS.ProcessEnv): string | undefined {
  return env.TF_CLI_CONFIG_FILE || env.TERRAFORM_CONFIG || undefined
}

/** The files that the client reads, in its order. */
export async function listCliConfigFiles(
  client: TerraformOrTofu,
  env: NodeJS.ProcessEnv,
  argv: readonly string[] = [client],
): Promise<string[]> {
  const override = findOverride(env)
  if (override !== undefined) return [override]
  const { APPDATA = '', XDG_CONFIG_HOME } = process.env
  const [tofuFile, terraformFile] =
    process.platform === 'win32'
      ? [join(APPDATA, 'tofu.rc'), join(APPDATA, 'terraform.rc')]
      : [join(findHomeDirectory(), '.tofurc'), join(findHomeDirectory(), '.terraformrc')]
  const xdg = client === 'tofu' && XDG_CONFIG_HOME ? [join(XDG_CONFIG_HOME, 'opentofu')] : []
  const candidates = [
    ...(client === 'tofu' ? [tofuFile] : []),
    terraformFile,
    ...xdg.map((each) => join(each, 'tofurc')),
  ]
  const main = candidates.filter((file) => existsSync(file)).slice(0, 1)
  const directory = [findTerraformUserDirectory(), ...xdg].find((each) => existsSync(each))
  const files = [...main, ...(directory === undefined ? [] : await listTfrcFiles(directory))]
  if (client !== 'tofu') return files
  const system = (await Promise.all(listTofuSystemDirectories(env).map(listTfrcFiles))).flat()
  // The client is started only if its version decides.
  const addsFiles = system.some((file) => !files.includes(file)) && (await readsTofuSystemDirectories(argv, env))
  return addsFiles ? [...files.filter((file) => !system.includes(file)), ...new Set(system)] : files
}

async function listTfrcFiles(directory: string): Promise<string[]> {
  const names = await readdir(directory).catch(() => [])
  const matching = names.filter((name) => /\.tfrc(?:\.json)?$/.test(name)).sort()
  return matching.map((name) => join(directory, name))
}
