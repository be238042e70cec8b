import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { hasErrorCode, isMirrorError, type MirrorError } from '../../base/errors.ts'
import { getErrnoCode } from '../../base/files/storage-error.ts'
import { CommandError } from '../../command-line/command-error.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { TOKEN_ENV_VARIABLE } from '../../terraform/protocol/client-configuration.ts'
import { parsePlatform } from '../../terraform/protocol/platform.ts'
import { executableName, PROGRAM_NAMES, type ProgramName } from '../../terraform/protocol/programs.ts'
import { findExactVersionInConstraint } from '../../terraform/protocol/versions/version-constraint.ts'
import { readProgramSigningKeys } from '../../terraform/verify/program-keys.ts'
import { ExecSession } from '../exec/session.ts'
import { installExecutable } from '../install/executable.ts'
import {
  assertInstallTargetReplaceable,
  ensureInstallDirectory,
  findSearchPathProblem,
} from '../install/install-directory.ts'
import { assertNoBanWithReason, notifyMirrorOfMissingProgram } from '../install/notify-missing-program.ts'
import { LocalProgramArchiveCache } from '../install/program-cache.ts'
import { type ProgramToInstall, resolveProgramsToInstall } from '../install/requested-programs.ts'
import { findSignedProgramArchive } from '../install/signed-release.ts'
import type { ConnectedMirror } from '../mirror-connection.ts'
import { CURRENT_PLATFORM } from '../prepare/prepare-provider.ts'
import { addOptionWithEnvFallback } from './connection-options.ts'
import { addMirrorConnectionFlags, connectToMirrorForCommand } from './mirror-options.ts'

const RETRY_PAUSES_MS = [500, 1_000, 2_000]

const HELP = `
A version is exact, a series such as 1.15, a range in Terraform's syntax, or latest. Without one, the nearest
.terraform-version, .opentofu-version, .terragrunt-version, mise.toml or .tool-versions decides, or else a
required_version or OpenTofu's language block with an upper bound.

Examples:
  terramirror install terraform@1.15.5 terragrunt@1.0.6
  terramirror install 'tofu@~> 1.11.0' --dir ~/.local/bin
  terramirror install                    every program that the version files pin
`

type Options = Readonly<Partial<Record<`${ProgramName}Keys`, string>>> & {
  readonly dir?: string
  readonly versionFile?: readonly string[]
  readonly quiet: boolean
  readonly json: boolean
}

export function defineInstallCommand(command: Command): void {
  command
    .argument('[programs...]', `${PROGRAM_NAMES.join(', ')}, each with an optional @VERSION`)
    .option('--dir <directory>', 'where to put the programs; default: beside this command')
    .option('--version-file <file>', 'read versions only from this file; repeatable', (file, files: string[] = []) => [
      ...files,
      file,
    ])
    .option('-q, --quiet', 'do not show progress', false)
    .option('--json', 'print the result as JSON', false)
  for (const name of PROGRAM_NAMES) {
    const variable = `TERRAMIRROR_${name.toUpperCase()}_KEYS`
    addOptionWithEnvFallback(command, `--${name}-keys <file>`, "public keys to trust instead of the vendor's", variable)
  }
  addMirrorConnectionFlags(command)
    .addHelpText('after', HELP)
    .action((args: string[], options: Options) => install(command, args, options))
}

async function install(command: Command, args: readonly string[], options: Options): Promise<void> {
  const requested = await resolveProgramsToInstall(args, process.cwd(), options.versionFile)
  const env = (await ExecSession.find())?.restoreEnvironment(process.env) ?? process.env
  const directory = await ensureInstallDirectory(options.dir, env)
  const platform = parsePlatform(CURRENT_PLATFORM)
  for (const { program } of requested)
    assertInstallTargetReplaceable(join(directory, executableName(program.name, platform)))
  using mirror = await retry(() => connectToMirrorForCommand(command))
  await assertServed(requested, mirror)
  const { connection } = mirror
  await using cache = await LocalProgramArchiveCache.open()
  // All are verified before the first one is installed.
  const verified = []
  for (const each of requested) {
    const { name } = each.program
    const keys = await readProgramSigningKeys(each.program, options[`${name}Keys`], `--${name}-keys`)
    try {
      const archive = await retry(() => findSignedProgramArchive(each, { connection, keys, platform })).catch(
        async (error: unknown) => {
          await notifyMirrorOfMissingProgram(error, each, connection)
          throw error
        },
      )
      const cached = await retry(() => cache.get(archive, connection, options))
      const source = each.source ?? (findExactVersionInConstraint(each.constraint) ? undefined : each.text)
      verified.push({ archive, source, ...cached })
    } catch (error) {
      addOutageAdvice(error, each)
      throw error
    }
  }
  const programs = []
  for (const { archive, source, file, isCached } of verified) {
    const { program, version, keyId } = archive
    const path = await installExecutable(archive, { file, directory, platform })
    programs.push({ name: program.name, version, path, keyId, cached: isCached })
    const provenance = `${isCached ? 'from the local cache' : `from ${mirror.name}`}, signed by ${keyId}`
    if (!options.json)
      await print(`Installed ${program.name} ${version}${source ? ` (${source})` : ''} as ${path}, ${provenance}`)
  }
  for (const problem of new Set(programs.flatMap(({ path }) => findSearchPathProblem(path, env) ?? [])))
    printNotice(`warning: ${problem}`)
  if (options.json) await printJson({ programs })
}

async function retry<T>(work: () => Promise<T>): Promise<T> {
  for (const pauseMs of RETRY_PAUSES_MS) {
    try {
      return await work()
    } catch (error) {
      if (!isMirrorError(error) || !isTransient(error)) throw error
      printNotice(`warning: ${error.message}; trying again`)
    }
    await sleep(pauseMs)
  }
  return await work()
}

/** True for errors from a restarting replica or a busy load balancer. The mirror's own error codes are final. */
function isTransient(error: MirrorError): boolean {
  if (error.is('UPSTREAM_UNREACHABLE')) return ['ECONNRESET', 'ECONNREFUSED'].includes(getErrnoCode(error.cause) ?? '')
  if (!error.is('UPSTREAM_STATUS')) return false
  return error.fields.detail === undefined && [429, 502, 503, 504].includes(error.fields.upstreamStatus)
}

/** A range does not fall back to an older release, because an outage must not change which version runs. */
function addOutageAdvice(error: unknown, requested: ProgramToInstall): void {
  if (findExactVersionInConstraint(requested.constraint) || !hasErrorCode(error, 'UPSTREAM_STATUS')) return
  if (error.fields.detail?.startsWith('UPSTREAM_'))
    error.message += `\n"${requested.text}" needs the release site. Until that works again, name an exact version that the mirror has cached.`
}

async function assertServed(
  requested: readonly ProgramToInstall[],
  { profile, name, connection }: ConnectedMirror & { name: string },
): Promise<void> {
  const missing = requested.find(({ program }) => !profile.programs?.includes(program.name))
  if (missing === undefined) return
  await assertNoBanWithReason(missing, connection)
  const remedy = `if you have a token or a login for it, check ${TOKEN_ENV_VARIABLE} or run "terramirror login". Otherwise its operator must add "programs: {}" to the configuration, or allow the program in the policy`
  throw new CommandError(`${name} does not serve ${missing.program.name} to you; ${remedy}`)
}
