import { type Command, Help, type HelpConfiguration } from 'commander'

/** How `--help` is laid out: subcommands by their name alone, and no defaults that say nothing. */
export const HELP_LAYOUT: HelpConfiguration = {
  subcommandTerm: (command) => command.name(),
  optionDescription: (option) => {
    const { defaultValue } = option
    const saysNothing = defaultValue === false || (Array.isArray(defaultValue) && defaultValue.length === 0)
    return saysNothing ? option.description : new Help().optionDescription(option)
  },
}

/**
 * Lists the commands of `program` in `--help` under the titles of `groups`, in that order. `help` joins the last group.
 * The titles are indented below a single `Commands:` line, because scripts look for the commands there.
 */
export function groupCommands(program: Command, groups: Readonly<Record<string, readonly string[]>>): void {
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
