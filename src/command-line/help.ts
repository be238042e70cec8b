import { type Command, Help, type HelpConfiguration } from 'commander'

/** The layout of `--help`. It lists subcommands by name only, and omits false and empty defaults. */
export const HELP_LAYOUT: HelpConfiguration = {
  subcommandTerm: (command) => command.name(),
  optionDescription: (option) => {
    const { defaultValue } = option
    const isEmptyDefault = defaultValue === false || (Array.isArray(defaultValue) && defaultValue.length === 0)
    return isEmptyDefault ? option.description : new Help().optionDescription(option)
  },
}

/**
 * Lists the commands of `program` in `--help` under the titles of `groups`, in that order. `help` joins the last group.
 * The titles are indented below a single `Commands:` line, because scripts look for the commands there.
 */
export function groupCommandsInHelp(program: Command, groups: Readonly<Record<string, readonly string[]>>): void {
  const order = Object.values(groups).flat()
  const commands = program.commands as Command[]
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()))
  for (const [index, [title, names]] of Object.entries(groups).entries()) {
    const heading = `${index === 0 ? 'Commands:\n\n' : ''} ${title}`
    for (const command of commands) if (names.includes(command.name())) command.helpGroup(heading)
    program.commandsGroup(heading)
  }
  program.helpCommand(true)
}
