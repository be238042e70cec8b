import { basename, join } from 'node:path'
import { stripVTControlCharacters } from 'node:util'
import type { DemoClient, Installation } from './client.ts'
import type { DemoDirectory } from './demo-directory.ts'
import { OwnedProcess, unlessAborted } from './owned-process.ts'

/** The timeout for one run of the CLI. */
const TIMEOUT_MS = 60_000

/**
 * The real `terraform` or `tofu`, whose path is `program`.
 * @throws Error if it does not run
 */
export async function createCliClient(options: {
  readonly program: string
  readonly directory: DemoDirectory
  readonly signal: AbortSignal
}): Promise<DemoClient> {
  const { program, directory, signal } = options
  const command = basename(program)
  const run = (args: readonly string[], variables: NodeJS.ProcessEnv = {}) =>
    runProgram(program, args, { cwd: directory.path, env: { ...directory.env, ...variables }, signal })
  const version = await run(['version', '-json'])
  if (version.code !== 0) throw new Error(`${program} does not run:\n${version.lines.join('\n')}`)
  const { terraform_version: number } = JSON.parse(version.lines.join('')) as { terraform_version: string }

  return {
    program: command,
    name: `${command === 'tofu' ? 'OpenTofu' : 'Terraform'} ${number}`,
    command(installation) {
      const variables = Object.entries(listVariables(installation, '$PWD')).map(([name, value]) => `${name}=${value}`)
      return [variables.join(' '), [command, ...listArguments(installation)].join(' ')]
    },
    async install(installation) {
      const { code, lines } = await run(listArguments(installation), listVariables(installation, directory.path))
      return { ok: code === 0, transcript: code === 0 ? lines.filter(isAboutInstalledItem) : extractError(lines) }
    },
  }
}

function listArguments({ project, upgrade }: Installation): string[] {
  return [`-chdir=${project.name}`, 'init', ...(upgrade ? ['-upgrade'] : [])]
}

/** The CA's path must be absolute, because clients read it after `-chdir`. */
function listVariables({ cliConfigFile, caFile }: Installation, demoPath: string): Record<string, string> {
  return { TF_CLI_CONFIG_FILE: cliConfigFile, ...(caFile !== undefined && { SSL_CERT_FILE: join(demoPath, caFile) }) }
}

async function runProgram(
  program: string,
  args: readonly string[],
  { cwd, env, signal }: { cwd: string; env: NodeJS.ProcessEnv; signal: AbortSignal },
): Promise<{ code: number | string; lines: string[] }> {
  await using child = new OwnedProcess(program, args, { cwd, env, stdio: ['ignore', 'pipe', 'pipe'] })
  const lines: string[] = []
  for (const stream of [child.child.stdout, child.child.stderr]) {
    child.readLines(stream, (line) => lines.push(stripVTControlCharacters(line).trimEnd()))
  }
  const code = await unlessAborted(child.ended, AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]))
  return { code, lines }
}

function isAboutInstalledItem(line: string): boolean {
  return /^(Downloading|- Installed) /.test(line)
}

/** The text in the CLI's error box, or all output if it has no such box. */
function extractError(lines: readonly string[]): string[] {
  const boxed = lines.filter((line) => line.startsWith('│ '))
  return boxed.length > 0 ? boxed : lines.filter((line) => line !== '')
}
