import { realpathSync, statSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { Command } from 'commander'
import { ConcurrencyLimit } from '../../base/concurrency/concurrency-limit.ts'
import { tryOrUndefined } from '../../base/errors.ts'
import { pluralize } from '../../base/plural.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { walkDirectories } from '../../command-line/directory-walk.ts'
import { ConfinedLocalDirectory } from '../../command-line/local-directory.ts'
import { classifyStackLockFiles, printSkippedStackLockFiles } from '../../command-line/stack-lock-files.ts'
import { print, printJson, printNotice, withWaitNotice } from '../../command-line/terminal/output.ts'
import { collectRepeatedOption } from '../../command-line/text-files.ts'
import { getTerraformFileKind, isInTerragruntStackDirectory } from '../../terraform/hcl/file-names.ts'
import { LOCK_FILE_NAME } from '../../terraform/hcl/lock-file.ts'
import { splitPlatformLists, tryParsePlatform } from '../../terraform/protocol/platform.ts'
import { addMissingLockFileHashes, isEmptyLockFile, type LockFileCompletionResult } from '../lock/complete-lock-file.ts'
import { ProviderHashFetcher } from '../lock/provider-hash-fetcher.ts'
import { readSmallRegularFile } from '../prepare/declared-providers.ts'
import { CURRENT_PLATFORM } from '../prepare/prepare-provider.ts'
import { addMirrorConnectionFlags, connectToMirrorForCommand } from './mirror-options.ts'

const FILE_CONCURRENCY = 32
/** Terragrunt keeps a source below two SHA-1 hashes in base64url. */
const TERRAGRUNT_DOWNLOAD = /(?:(?:^|\/)[\w-]{26}[AEIMQUYcgkosw048]){2}$/

const HELP = `
Examples:
  terramirror lock ./infra --platform linux_amd64 --platform darwin_arm64
  terramirror lock --check --platform linux_amd64,darwin_arm64 --mirror https://mirror.example.com/

Exit codes:
  0 every lock file is complete   1 a file has an error, or is incomplete with --check   2 usage error
`

interface Options {
  readonly platform: readonly string[]
  readonly exclude: readonly string[]
  readonly check: boolean
  readonly skipUnavailable: boolean
  readonly verifyAll: boolean
  readonly json: boolean
}

export function defineLockCommand(command: Command): void {
  command
    .argument('[paths...]', 'directories to search, or lock files; default: the current directory')
    .option(
      '--platform <os_arch>',
      "may be repeated, or separated by commas; default: this machine's",
      collectRepeatedOption,
      [],
    )
    .option('--check', 'change nothing, and fail if a lock file is incomplete', false)
    .option('--exclude <glob>', 'skip matching directories; repeatable', collectRepeatedOption, [])
    .option(
      '--skip-unavailable',
      'only warn about unpublished platforms, and about registries that the mirror does not serve',
      false,
    )
    .option(
      '--verify-all',
      'also verify the h1: hashes of other platforms, which the mirror may have to download',
      false,
    )
    .option('--json', 'print the result as JSON', false)
  addMirrorConnectionFlags(command)
    .addHelpText('after', HELP)
    .action(async (paths: string[], options: Options) => {
      const platforms = readPlatforms(options.platform)
      const files = await findLockFiles(paths.length === 0 ? ['.'] : paths, options.exclude)
      using mirror = await connectToMirrorForCommand(command)
      await using hashes = new ProviderHashFetcher(mirror)
      const limit = new ConcurrencyLimit(FILE_CONCURRENCY)
      const results = await withWaitNotice(
        'Waiting for the mirror to fetch and verify providers…',
        Promise.all(
          files.map((file) => limit.run(() => addMissingLockFileHashes(file, hashes, { ...options, platforms }))),
        ),
      )
      if (results.some(({ status }) => status === 'failed' || status === 'incomplete')) process.exitCode = 1
      await (options.json ? printJson({ platforms, files: results }) : printResults(results, platforms))
    })
}

function readPlatforms(given: readonly string[]): string[] {
  const platforms = new Set(splitPlatformLists(given))
  const wrong = [...platforms].find((each) => tryParsePlatform(each) === undefined)
  if (wrong !== undefined) throw cliUsageError(`--platform: expected OS_ARCH such as linux_amd64, not "${wrong}"`)
  return platforms.size === 0 ? [CURRENT_PLATFORM] : [...platforms]
}

/** A file that several paths or symbolic links lead to is listed once. */
async function findLockFiles(paths: readonly string[], exclude: readonly string[]): Promise<string[]> {
  const found: string[] = []
  const skipped: string[] = []
  for (const path of paths) {
    const isFile = statSync(path, { throwIfNoEntry: false })?.isFile()
    const result = isFile ? { files: [path], skipped: [] } : await searchDirectory(path, exclude)
    found.push(...result.files)
    skipped.push(...result.skipped)
  }
  if (found.length > 0) return [...new Map(found.map((file) => [realpathSync(file), file])).values()].sort()
  // Such a copy looks like the lock file of any root, so scripts that check each directory expect a success.
  const hasOverwrittenCopy = skipped.some((file) => !isInTerragruntStackDirectory(file))
  if (hasOverwrittenCopy) return []
  if (skipped.length > 0)
    throw new CommandError(
      `every ${LOCK_FILE_NAME} in or below ${paths.join(', ')} was skipped; to use one anyway, name the file`,
    )
  throw new CommandError(`no ${LOCK_FILE_NAME} in or below ${paths.join(', ')}; "terraform init" creates it`)
}

/** `skipped` has the lock files that do not count for their stack, relative to `top`. */
async function searchDirectory(
  top: string,
  exclude: readonly string[],
): Promise<{ files: string[]; skipped: string[] }> {
  const local = new ConfinedLocalDirectory(top)
  const onSkipped = ({ file, reason }: { file: string; reason: string }) => printNotice(`${join(top, file)}: ${reason}`)
  const isExcluded = (path: string) => isDownloadDirectory(top, path)
  const options = { recursive: true, entersStacks: true, exclude, isExcluded, onSkipped }
  const files: string[] = []
  const stacks: string[] = []
  for (const { path, entries } of walkDirectories(local, options)) {
    const file = posix.join(path, LOCK_FILE_NAME)
    const kind = entries.find(({ name }) => name === LOCK_FILE_NAME)?.kind
    if (kind === 'file') files.push(file)
    else if (kind !== undefined) onSkipped({ file, reason: 'skipped, because it is not a file in this work tree' })
    const isStack = entries.some(({ name }) => getTerraformFileKind(name) === 'terragruntStack')
    if (isStack && !isInTerragruntStackDirectory(path)) stacks.push(path)
  }
  const ofStacks = await classifyStackLockFiles(local, stacks, files)
  printSkippedStackLockFiles(top, ofStacks)
  const skipped = new Set([...ofStacks.ignored, ...ofStacks.overwritten, ...ofStacks.unused])
  return { files: files.filter((file) => !skipped.has(file)).map((file) => join(top, file)), skipped: [...skipped] }
}

/** Whether a tool downloads modules here. `TF_DATA_DIR` and `TG_DOWNLOAD_DIR` can give the directory any name. */
function isDownloadDirectory(top: string, path: string): boolean {
  const manifest = tryOrUndefined(() => readSmallRegularFile(join(top, path, 'modules.json'))) ?? ''
  return TERRAGRUNT_DOWNLOAD.test(path) || manifest.startsWith('{"Modules":[{"Key":')
}

async function printResults(results: readonly LockFileCompletionResult[], platforms: readonly string[]): Promise<void> {
  for (const { file, status, providers, errors, warnings } of results) {
    for (const text of warnings) printNotice(`warning: ${text}`)
    for (const text of errors) printNotice(text)
    const names = providers.map(({ address, version }) => `${address} ${version}`).join(', ')
    if (providers.length > 0) await print(`${file}: ${status === 'updated' ? 'added' : 'lacks'} hashes of ${names}`)
  }
  const { size } = new Set(results.flatMap(({ unverified }) => unverified))
  if (size > 0)
    printNotice(`h1: hashes of other platforms that were not verified: ${size}. --verify-all verifies them.`)
  if (results.some(({ status }) => status === 'incomplete'))
    printNotice('To add the missing hashes, run this command without --check.')
  const groups = Map.groupBy(results, (result) => (isEmptyLockFile(result) ? 'empty' : result.status))
  const counts = [...groups].map(([status, { length }]) => `${length} ${status}`)
  const files = pluralize(results.length, 'lock file')
  await print(`${files} for ${platforms.join(', ')}: ${counts.join(', ') || 'nothing to do'}`)
}
