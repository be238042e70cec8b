import { spawnSync } from 'node:child_process'
import { appendFile } from 'node:fs/promises'
import { EOL } from 'node:os'
import { delimiter } from 'node:path'
import { getErrorMessage } from '../src/base/errors.ts'
import { loadUserSpecifiedCa } from '../src/client/mirror-trust.ts'
import { downloadCommandPackage } from './download-package.ts'
import { unpackCommandPackage } from './unpack-command.ts'

/* The GitHub Action. A runner starts these sources as they are, so they and their imports use no npm package. */

const { env } = process
const PROGRAMS = ['terraform', 'tofu', 'terragrunt']
const VERSION_INPUT =
  /^input_((?:terraform|tf|(?:open)?tofu|terragrunt|tg)[-_]version.*|tool_versions|mise_toml|install_args)/
const DIRECTORY_INPUTS = ['working-directory', 'working_directory', 'tg_dir']
/** YAML reads an unquoted 1.0, 1.10 or 1.20 as 1, 1.1 or 1.2. */
const TRUNCATED_NUMBER = /^\d+(?:\.[12])?$/
/** The setup actions use npm's syntax, in which `~> 1.9` ends before 1.10, and `<= 1.9` includes 1.9.8. */
const AMBIGUOUS_RANGE = /^(?:~>\s*\d+\.|(?:>|<=|=)\s*(?:\d+\.)?)\d+$/

async function run(): Promise<void> {
  const url = readUrl()
  rejectOtherVersionInputs()
  const requested = PROGRAMS.flatMap(readRequestedProgram)
  const caFile = readInput('ca-file') ?? (env.TERRAMIRROR_CA_FILE || undefined)
  const caFingerprint = readInput('ca-fingerprint') ?? (env.TERRAMIRROR_CA_FINGERPRINT || undefined)
  const ca = await loadUserSpecifiedCa(url, { caFile, caFingerprint }, String)
  // A job may set this for other tools. Node.js would then ignore the CA.
  if (ca !== undefined) delete env.NODE_TLS_REJECT_UNAUTHORIZED
  const { archive, sha256 } = await downloadCommandPackage(url, { ca, pin: readPin() })
  const command = await unpackCommandPackage(archive, { parent: requireVariable('RUNNER_TEMP'), url, ca })
  process.stdout.write(`Installed terramirror from ${url} (sha256: ${sha256})\n`)
  installPrograms(requested, command, url)
  await appendToRunnerFile('GITHUB_PATH', command.bin)
  await appendToRunnerFile('GITHUB_ENV', `TERRAMIRROR_URL=${url}`)
  await appendToRunnerFile('GITHUB_OUTPUT', `sha256=${sha256}`)
}

function installPrograms(requested: string[], { bin, program }: { bin: string; program: string }, url: URL): void {
  if (requested.length === 0) return
  const { status } = spawnSync(process.execPath, [program, 'install', '--dir', bin, ...requested], {
    env: { ...env, TERRAMIRROR_URL: url.href, PATH: [bin, env.PATH].join(delimiter) },
    stdio: ['ignore', 'inherit', 'inherit'],
  })
  if (status !== 0) throw new Error(`cannot install ${requested.join(', ')}; the reason is in the lines above`)
}

function readInput(name: string): string | undefined {
  return env[`INPUT_${name.toUpperCase()}`]?.trim() || undefined
}

/** An unset variable in a workflow's expression is empty, so only the default "none" turns such an input off. */
function readUnlessNone(name: string): string | undefined {
  const value = env[`INPUT_${name.toUpperCase()}`]?.trim()
  if (value === '') throw new Error(`${name} is empty; check its expression, or omit the input, or set it to "none"`)
  return value === 'none' ? undefined : value
}

/** A runner only warns about an unknown input, so the job would continue with the program from its image. */
function rejectOtherVersionInputs(): void {
  const own = PROGRAMS.map((name) => `${name}-version`)
  const inputs = Object.keys(env).flatMap((name) => VERSION_INPUT.exec(name.toLowerCase())?.[1] ?? [])
  const other = inputs.find((name) => !own.includes(name) && readInput(name))
  if (other === undefined) return
  const remedy = `use ${own.join(' or ')}, with a version or "file"`
  throw new Error(`${other} is not an input of this action, so its program would not be installed; ${remedy}`)
}

function readRequestedProgram(name: string): string[] {
  const version = readUnlessNone(`${name}-version`)
  if (version === undefined) return []
  const directory = DIRECTORY_INPUTS.find(readInput)
  if (version === 'file' && directory !== undefined) {
    const remedy = `run "terramirror install ${name}" in a later step in that directory`
    throw new Error(
      `${directory} is not an input of this action, and "file" reads only the root of the workspace; ${remedy}`,
    )
  }
  if (TRUNCATED_NUMBER.test(version)) {
    const written = version.includes('.') ? `${version}0` : `${version}.0`
    throw new Error(
      `${name}-version: YAML also reads an unquoted ${written} as ${version}; write ${written}.x or ${version}.x`,
    )
  }
  if (!AMBIGUOUS_RANGE.test(version)) return [version === 'file' ? name : `${name}@${version}`]
  const remedy = 'write all three numbers, as in "~> 1.9.0" or ">= 1.9.0, < 2.0.0"'
  throw new Error(`${name}-version: Terraform and the setup actions read "${version}" differently; ${remedy}`)
}

function readUrl(): URL {
  const url = URL.parse(readInput('url') ?? '')
  if (url === null || !/^https?:$/.test(url.protocol) || url.href !== url.origin + url.pathname) {
    throw new Error(
      'url: expected the base URL of the mirror, such as https://mirror.example.com/, without credentials',
    )
  }
  if (!url.pathname.endsWith('/')) url.pathname += '/'
  return url
}

function readPin(): string | undefined {
  const pin = readUnlessNone('sha256')?.toLowerCase()
  if (pin === undefined || /^[\da-f]{64}$/.test(pin)) return pin
  throw new Error('sha256: expected 64 hexadecimal digits')
}

function requireVariable(name: string): string {
  const value = env[name]
  if (!value) throw new Error(`${name} is not set; outside of GitHub Actions, use the mirror's install.sh`)
  return value
}

/** The runner reads the file that this variable names when the step ends. */
function appendToRunnerFile(variable: string, line: string): Promise<void> {
  return appendFile(requireVariable(variable), line + EOL)
}

await run().catch((error: unknown) => {
  process.stdout.write(`::error::${getErrorMessage(error).replaceAll(/[%\r\n]/g, encodeURIComponent)}\n`)
  process.exitCode = 1
})
