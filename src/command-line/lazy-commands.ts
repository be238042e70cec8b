import type { Command } from 'commander'

export interface LazyCommand {
  readonly name: string
  readonly description: string
  /** Resolves to the function that defines the command's arguments, options and action. */
  readonly load: () => Promise<(command: Command) => void>
}

/** Loads only the commands whose names occur in `args`. The others only appear in `--help`. */
export async function addLazyCommands(
  program: Command,
  commands: readonly LazyCommand[],
  args: readonly string[],
): Promise<void> {
  for (const { name, description, load } of commands) {
    const command = program.command(name).description(description)
    if (args.includes(name)) (await load())(command)
  }
}
