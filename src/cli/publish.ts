import { Readable } from 'node:stream'
import type { Command } from 'commander'
import { PublishResult } from '../admin/schema/publish.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from './api/options.ts'
import { CommandError, wrongUse } from './command-error.ts'
import { Interruption } from './job/interruption.ts'
import { readModuleUpload, readProviderUpload } from './publish-files.ts'
import { print, printJson } from './terminal/output.ts'
import { printable } from './terminal/printable.ts'
import { TransferProgress } from './transfer-progress.ts'

const EXAMPLES = [
  'terramirror publish dist tf.acme.example/team/tool',
  'terramirror publish ./network tf.acme.example/team/network/aws 1.2.0',
]

const NOTES = `
The host must be an origin with the setting "filesystem". A provider is the output of GoReleaser, or zips named
terraform-provider-TYPE_VERSION_OS_ARCH.zip. A module is a directory, a .zip or a .tar.gz.
A version is never replaced. Publishing the same files again succeeds.`

interface Options extends AdminOptions {
  readonly quiet: boolean
}

/** `terramirror publish`: uploads one version of an in-house provider or module. */
export function definePublish(command: Command): void {
  addAdminOptions(
    command
      .usage('[options] <file...> <address> [version]')
      .argument('<argument...>', 'the files, then the address with its host, then the version of a module')
      .option('-q, --quiet', 'do not show progress', false)
      .addHelpText('after', NOTES),
    EXAMPLES,
  ).action((words: string[], options: Options) => publish(command, words, options))
}

async function publish(command: Command, words: readonly string[], options: Options): Promise<void> {
  const { files, address, version, isModule } = parseArguments(words)
  const upload = await (isModule ? readModuleUpload(files) : readProviderUpload(files))
  if (upload.skipped.length > 0 && !options.quiet) process.stderr.write(`Skipping ${upload.skipped.join(', ')}\n`)
  const client = await openAdminClient(command, options)
  using interruption = new Interruption()
  const { signal } = interruption
  const source = upload.open()
  const send = async (): Promise<PublishResult> => {
    using progress = new TransferProgress({ what: 'publishing', total: upload.bytes, quiet: options.quiet })
    const watched = Readable.from(progress.watch(source), { objectMode: false })
    const request = { path: ['publish'], query: { address, version }, schema: PublishResult }
    return await client.upload(request, { source: watched, size: undefined, signal })
  }
  const result = await send().catch((cause: unknown) => {
    if (signal.aborted) throw new CommandError('interrupted; it is safe to publish again', { exitCode: 130, cause })
    // Otherwise it looks as if the mirror had closed the connection.
    const isUnreadable = source.errored !== null && 'syscall' in source.errored
    throw isUnreadable ? new CommandError(`cannot read the files: ${source.errored?.message}`, { cause }) : cause
  })
  await (options.json ? printJson(result) : print(formatResult(result)))
}

function parseArguments(words: readonly string[]) {
  const files = [...words]
  // Tags usually begin with a v.
  const version = files.at(-1)?.includes('/') ? undefined : files.pop()?.replace(/^v(?=\d)/, '')
  const address = files.pop() ?? ''
  const [host = '', ...names] = address.split('/')
  if (files.length === 0 || !/^[^.].*\./.test(host) || (names.length !== 2 && names.length !== 3)) {
    throw wrongUse('name the files, then HOST/NAMESPACE/TYPE for a provider, or HOST/NAMESPACE/NAME/SYSTEM VERSION')
  }
  const isModule = names.length === 3
  if (isModule && version === undefined) throw wrongUse(`a module needs a version: ${address} 1.2.0`)
  return { files, address, version, isModule }
}

function formatResult({ address, version, outcome, platforms, warnings }: PublishResult): string {
  const subject = `${address} ${version}${platforms.length === 0 ? '' : ` (${platforms.join(', ')})`}`
  const line = outcome === 'published' ? `Published ${subject}` : `${subject} is already published with these files`
  return [...warnings.map((text) => `Warning: ${text}`), line].map((text) => `${printable(text)}\n`).join('')
}
