import { type Argument, Command } from 'commander'
import { addCaTrustOptions } from '../../src/client/commands/connection-options.ts'
import { addMirrorConnectionFlags } from '../../src/client/commands/mirror-options.ts'
import { addConfigCliOptions } from '../../src/command-line/config-options.ts'
import { HELP_LAYOUT } from '../../src/command-line/help.ts'
import { addAdminOptions } from '../../src/operator/api/options.ts'
import { createCliProgram, HELP_COMMAND_GROUPS } from '../../src/program.ts'

const INTRODUCTION = `# Commands

This page is generated from \`terramirror COMMAND --help\`, which has more examples.

A provider's address is \`[HOST/]NAMESPACE/TYPE\`, and a module's is \`[HOST/]NAMESPACE/NAME/SYSTEM\`. The default host is \`defaultOrigin\`, but
\`list\`, \`show\` and \`purge\` search every origin. Results go to standard output, as JSON with \`--json\`. Progress goes to standard error
unless you pass \`--quiet\`. If you repeat an option that takes one value, the command warns and uses the last value.`

/** Options that many commands have. A set comes before the sets that it includes. */
const SHARED_OPTIONS = {
  Client: addMirrorConnectionFlags,
  Admin: (command: Command) => addAdminOptions(command, []),
  CA: addCaTrustOptions,
  Configuration: addConfigCliOptions,
}

/** The introduction explains these. */
const OUTPUT_OPTION = /^(`.*`): (?:do not show progress|print the result as JSON)$/

/** Flags, and the names and patterns that Markdown would interpret. */
const CODE = /(?<![^\s(])(?:--[\w-]+|[\w-]*[_*][\w.…-]*[\w…](?:\(\))?|https:\S*\/)/g

interface HelpText {
  /** Arguments and options, as Markdown. */
  readonly items: readonly string[]
  readonly notes: readonly string[]
  /** Command lines, without their explanations. */
  readonly examples: readonly string[]
}

type SharedOptions = HelpText & { readonly name: string }

export function loadCliWithAllCommands(): Promise<Command> {
  // The help would name the mirror of the developer's own login.
  process.env.TERRAMIRROR_CONFIG_DIR = '/nonexistent'
  const args = ['completion', ...Object.values(HELP_COMMAND_GROUPS).flat()]
  return createCliProgram({ version: '0.0.0', args, serve: async () => undefined })
}

/** The commands that `--help` lists below `command`, each followed by its subcommands. */
export function listVisibleCommands(command: Command): Command[] {
  const visible = command.createHelp().visibleCommands(command)
  return visible.filter((each) => each.name() !== 'help').flatMap((each) => [each, ...listVisibleCommands(each)])
}

/** What `--help` prints for a command, in parts. */
export function readCommandHelp(command: Command): HelpText {
  const help = command.createHelp()
  let printed = ''
  command
    .configureOutput({
      writeOut: (text) => {
        printed += text
      },
    })
    .outputHelp()
  const paragraphs = printed.slice(command.helpInformation().length).trim().split('\n\n').filter(Boolean)
  const examples = paragraphs.find((text) => text.startsWith('Examples:'))
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help')
  return {
    items: [
      ...help.visibleArguments(command).map((each) => formatItem(formatArgument(each), help.argumentDescription(each))),
      ...options.map((each) => formatItem(each.flags, help.optionDescription(each))),
    ],
    notes: paragraphs.filter((text) => text !== examples),
    examples: (examples?.split('\n').slice(1) ?? []).map((line) => line.trim().replace(/ {2}.*/, '')),
  }
}

/** The text of docs/commands.md. */
export async function renderCommandsPage(): Promise<string> {
  const { commands } = await loadCliWithAllCommands()
  const shared = Object.entries(SHARED_OPTIONS).map(([name, add]) => ({
    name,
    ...readCommandHelp(add(new Command().configureHelp(HELP_LAYOUT))),
  }))
  const groups = Object.entries(HELP_COMMAND_GROUPS).flatMap(([title, names]) => [
    `## ${title}`,
    ...commands
      .filter((command) => names.includes(command.name()))
      .flatMap((command) => [command, ...listVisibleCommands(command)])
      .flatMap((command) => formatCommand(command, shared)),
  ])
  const sets = shared.flatMap((set, index) => [`### ${set.name} options`, ...formatHelp(set, shared.slice(index + 1))])
  return `${[INTRODUCTION, ...groups, '## Shared options', ...sets].filter(Boolean).join('\n\n')}\n`
}

/** A subcommand is too simple to need an example, and so is a command line without arguments. */
function formatCommand(command: Command, shared: readonly SharedOptions[]): string[] {
  const parent = command.parent?.parent ? command.parent.name() : undefined
  const help = readCommandHelp(command)
  const [example = ''] = help.examples
  return [
    parent ? `#### \`terramirror ${parent} ${command.name()}\`` : `### \`terramirror ${command.name()}\``,
    `${command.description().replace(/^./, (first) => first.toUpperCase())}.`,
    !parent && example.split(' ').length > 2 ? `    ${example}` : '',
    ...formatHelp(help, shared),
  ]
}

function formatHelp({ items, notes }: HelpText, shared: readonly SharedOptions[]): string[] {
  const references: string[] = []
  for (const set of shared) {
    if (!set.items.every((item) => items.includes(item))) continue
    items = items.filter((item) => !set.items.includes(item))
    notes = notes.filter((note) => !set.notes.includes(note))
    references.push(`[${set.name} options](#${set.name.toLowerCase()}-options)`)
  }
  references.unshift(...items.flatMap((item) => OUTPUT_OPTION.exec(item)?.[1] ?? []))
  const lines = [...items.filter((item) => !OUTPUT_OPTION.test(item)), references.join(', ')].filter(Boolean)
  return [lines.map((line) => `- ${line}`).join('\n'), ...notes.map(formatNote)]
}

function formatItem(term: string, description: string): string {
  return `\`${term}\`: ${description.replace(CODE, '`$&`')}`
}

/** Exit codes are separated by three spaces. */
function formatNote(note: string): string {
  return note.replaceAll(/\n +/g, '\n').replaceAll('   ', '; ').replace(CODE, '`$&`')
}

function formatArgument(argument: Argument): string {
  const name = argument.name() + (argument.variadic ? '...' : '')
  return argument.required ? `<${name}>` : `[${name}]`
}
