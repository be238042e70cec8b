import type { Files } from '../server/in-house/in-house-fixture.ts'

/** What a user runs every day, as the guides of a release describe it. */
export interface Script {
  readonly name: string
  /**
   * One shell command in each line, with the functions of `stage.ts`. Each starts in the checkout, and must succeed
   * unless it ends with `# fails`. Its standard output is compared by keys and types if it is JSON. With `# prints`,
   * each of its lines must stay. The files of the checkout are compared, and those in the home directory are not.
   */
  readonly steps: string
  readonly files?: Files
  /** Variables for all steps, as shell assignments. */
  readonly env?: string
  /** The settings of a team's mirror. Without them, there is only the built-in one. */
  readonly mirror?: Record<string, unknown>
  /** The team's mirror is not upgraded. */
  readonly keepsMirror?: boolean
  /** The first release that has what it uses, if the oldest one that can be compared does not. */
  readonly since?: string
  /** A release that broke it. In any other, an unexpected exit code means that the script tests nothing. */
  readonly brokenIn?: string
}

export function listSteps({ steps }: Script): string[] {
  return steps.trim().split(/\s*\n\s*/)
}
