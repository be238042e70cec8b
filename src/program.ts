import type { EventEmitter } from 'node:events'
import { fileURLToPath } from 'node:url'
import { Command } from 'commander'
import { PROJECT_ROOT_URL } from './base/runtime/project-root.ts'
import { CLIENT_SIDE_SUBCOMMANDS } from './client/commands/client-commands.ts'
import { addClientConfigCommand } from './client/commands/client-config.ts'
import { findDefaultMirrorUrl } from './client/login/default-mirror.ts'
import { addConfigCliOptions, type ConfigCliOptions } from './command-line/config-options.ts'
import { groupCommandsInHelp, HELP_LAYOUT } from './command-line/help.ts'
import { addLazyCommands } from './command-line/lazy-commands.ts'
import { warnOfRepeatedOptions } from './command-line/repeated-options.ts'
import { findNearestWord } from './config/nearest-word.ts'
import { addDoctorCommand } from './doctor/command.ts'
import { addGatewayCommand } from './gateway/command.ts'
import { addCompletionCommand } from './operator/commands/completion.ts'
import { addConfigCommand } from './operator/commands/config.ts'
import { OPERATOR_COMMANDS } from './operator/commands/operator-commands.ts'
import { addTokenCommand } from './operator/commands/token.ts'
import { PROGRAM_NAMES } from './terraform/protocol/programs.ts'

/** The order of the commands in `--help` and in the manual. */
export const HELP_COMMAND_GROUPS = {
  'For developers': ['exec', 'login', 'logout', 'lock', 'install', 'publish', 'unpublish', 'client-config', 'local'],
  'For operators: run a mirror': ['serve', 'config', 'token', 'doctor', 'healthcheck', 'gateway'],
  'For operators: inspect a mirror': ['stats', 'list', 'show', 'explain', 'usage', 'audit', 'policy', 'origins'],
  'For operators: manage the cache': ['warm', 'pin', 'refresh', 'purge', 'verify', 'jobs'],
  'For operators: supply an air-gapped mirror': ['export', 'import', 'wanted'],
  Other: ['completion', 'version'],
}

const EXAMPLES = `
Examples:
  terramirror exec -- terraform init     run init through a mirror
  terramirror login mirror.example.com   sign in to your company's mirror
  terramirror serve                      run your own mirror
  terramirror warm --help                show a command's options and examples`

const SERVE_HELP = `
Examples:
  terramirror serve --config /etc/terramirror/config.yaml --port 9443
`

/** For people who expect an option for each setting. */
const HOW_TO_SET = 'pass settings like this: --set mode=sealed'

/** Printed first when `terramirror` runs without a command, which many people try to see what it offers. */
const NO_COMMAND =
  'No command: running the mirror, as "terramirror serve" does. "terramirror --help" lists the commands.\n'

/** The commands of Terraform and OpenTofu that people try here. Those that we have too, such as `show`, are ours. */
const TERRAFORM_COMMANDS = ['init', 'plan', 'apply', 'destroy', 'validate', 'get', 'providers', 'test']

/** What other servers call `serve`. By their spelling, these words are closer to unrelated commands. */
const SERVE_SYNONYMS = ['start', 'run']

interface ProgramParts {
  readonly version: string
  /** The arguments of the program. Only the commands that they name are loaded completely. */
  readonly args: readonly string[]
  readonly serve: (options: ConfigCliOptions) => Promise<void>
}

/** Joins the commands of all parts into one command line. */
export async function createCliProgram({ version, args, serve }: ProgramParts): Promise<Command> {
  const program = new Command('terramirror')
    .description(
      'A caching pull-through mirror for Terraform and OpenTofu.\nWithout a command it runs the mirror, as "terramirror serve" does.',
    )
    .version(version)
    .exitOverride()
    .configureHelp(HELP_LAYOUT)
    .addHelpText('after', EXAMPLES)
    .addHelpText('after', describeManual)
  addServerCommands(program, serve)
  await addLazyCommands(program, CLIENT_SIDE_SUBCOMMANDS, args)
  addClientConfigCommand(program)
  addConfigCommand(program, async (config) => (await import('./server/startup/file-check.ts')).findFileProblems(config))
  addDoctorCommand(program)
  addGatewayCommand(program)
  addTokenCommand(program)
  await addLazyCommands(program, OPERATOR_COMMANDS, args)
  program
    .command('version')
    .description('print the version')
    .action(() => void process.stdout.write(`${version}\n`))
  await addCompletionCommand(program, args)
  groupCommandsInHelp(program, HELP_COMMAND_GROUPS)
  warnOfRepeatedOptions(program)
  return program
}

function describeManual(): string {
  const mirror = URL.parse(process.env.TERRAMIRROR_URL || findDefaultMirrorUrl() || '')
  const served = mirror?.host
    ? `${mirror.origin}${mirror.pathname.replace(/\/?$/, '/docs/')}`
    : '/docs/ on your mirror, such as https://localhost:8443/docs/'
  return `\nManual:\n  ${served}\n  ${fileURLToPath(new URL('docs', PROJECT_ROOT_URL))}`
}

function addServerCommands(program: Command, serve: ProgramParts['serve']): void {
  const rejectUnknown = (word: string) => program.error(`error: ${explainUnknown(program, word)}`, { exitCode: 2 })
  addListenOptions(addConfigCliOptions(program.command('serve', { isDefault: true })))
    .description('run the mirror (the default command)')
    // Unknown commands end up here, because `serve` is the default.
    .argument('[nothing...]')
    .usage('[options]')
    .addHelpText('after', SERVE_HELP)
    .showHelpAfterError(`(a command must come before its options; for serve, ${HOW_TO_SET})`)
    .action(async ([unknown]: string[], options: ConfigCliOptions) => {
      if (unknown !== undefined) rejectUnknown(unknown)
      if (program.args[0] !== 'serve') process.stdout.write(NO_COMMAND)
      await serve(options)
    })

  // Otherwise `serve` would complain about the options of `terramirror init -upgrade`.
  program.hook('preSubcommand', () => {
    const [word = ''] = program.args
    if (SERVE_SYNONYMS.includes(word) || suggestExec(word) !== undefined) rejectUnknown(word)
  })

  // With --help, an unknown command never reaches `serve`.
  program.on('beforeHelp', () => {
    const [word = 'help'] = program.args
    if (word !== 'help' && !word.startsWith('-')) rejectUnknown(word)
  })

  addConfigCliOptions(program.command('healthcheck'))
    .description('exit with 0 if the mirror on this machine is healthy, else 1')
    .action(async (options: ConfigCliOptions) => (await import('./healthcheck.ts')).runHealthcheck(options))
}

/** Each use becomes a `--set` at the same position, so the last value wins, whichever form it has. */
function addListenOptions(command: Command): Command {
  // Commander's types omit `emit`.
  const events = command as Command & EventEmitter
  for (const key of ['host', 'port']) {
    command
      .option(`--${key} <${key}>`, `short for --set listen.${key}=${key.toUpperCase()}`)
      .on(`option:${key}`, (value) => events.emit('option:set', `listen.${key}=${value}`))
  }
  return command
}

/** A value without its option comes from `npm start --set …`: npm keeps options for itself. */
function explainUnknown(program: Command, word: string): string {
  if (word.includes('=')) return `'${word}' must follow --set; with npm: npm start -- --set ${word}`
  if (/^\d+$/.test(word)) return `'${word}' must follow --port; with npm: npm start -- --port ${word}`
  if (program.args[0] === 'serve') return `serve does not accept '${word}'; ${HOW_TO_SET}`
  const names = program.commands.map((command) => command.name())
  if (names.includes(word)) return `the command '${word}' must come before its options`
  const suggestion = suggestExec(word)
  if (suggestion !== undefined)
    return `unknown command '${word}'; to run it through a mirror, use exec:\n  ${suggestion}\n"terramirror --help" lists the commands.`
  const nearest = SERVE_SYNONYMS.includes(word) ? 'serve' : findNearestWord(word, names)
  return `unknown command '${word}'; ${nearest === undefined ? `the commands are ${names.join(', ')}` : `did you mean ${nearest}?`}`
}

/** The `exec` command for a word that was meant for another program. It omits arguments, which may be secrets. */
function suggestExec(word: string): string | undefined {
  if (TERRAFORM_COMMANDS.includes(word)) return `terramirror exec -- terraform ${word}`
  return PROGRAM_NAMES.some((name) => name === word) ? `terramirror exec -- ${word} init` : undefined
}
