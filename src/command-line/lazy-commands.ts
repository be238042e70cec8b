import type { Command } from 'commander'

export interface LazyCommand {
  readonly name: string
  readonly description: string
  /** Resolves to the function that defines the command's arguments, options and action. */
  readonly load: () => Promise<(command: Command) => void>
}

/** Loads only the commands that `words`, the arguments of the program, may mean. The others only appear in `--help`. */
export async function addLazyCommands(
  program: Command,
  commands: readonly LazyCommand[],
  words: readonly string[],
): Promise<void> {
  for (const { name, description, load } of commands) {
    const command = program.command(name).description(description)
    if (words.includes(name)) (await load())(command)
  }
}
