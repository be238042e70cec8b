import { isMirrorError } from '../base/errors.ts'

/** 0: success. 1: the command or some items failed. 2: usage error. 130: interrupted. */
export type ExitCode = 0 | 1 | 2 | 130

/** An expected failure of a command, with a complete message for the user. `exitCode` defaults to 1. */
export class CommandError extends Error {
  override readonly name: string = 'CommandError'
  readonly exitCode: ExitCode

  constructor(message: string, { exitCode = 1, cause }: { exitCode?: ExitCode; cause?: unknown } = {}) {
    super(message, cause === undefined ? undefined : { cause })
    this.exitCode = exitCode
  }
}

export function cliUsageError(message: string): CommandError {
  return new CommandError(message, { exitCode: 2 })
}

/**
 * Runs a parser on an argument.
 * @throws CommandError (usage) if the parser rejects it
 */
export function parseOrThrowUsageError<T>(parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw isMirrorError(error) ? cliUsageError(error.message) : error
  }
}
