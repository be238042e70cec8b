import { mkdtemp } from 'node:fs/promises'
import { resolve } from 'node:path'
import { expect, test } from 'vitest'
import { parseInitCommand } from '../../../src/client/prepare/init-command.ts'
import { type ExecTrialInitParts, resolveVersionsByTrialInit } from '../../../src/client/prepare/trial-init.ts'

test.each([
  ['init -json-into=out.json', {}],
  ['init -json-into out.json', {}],
  ['--chdir . init --json-into /dev/stdout', {}],
  ['init', { TF_CLI_ARGS_init: '-json-into=out.json' }],
])(
  '-json-into allows prepared providers, and gets the whole output of the real init only: %s %j',
  async (args, env) => {
    const init = parseInitCommand('tofu', ['tofu', ...args.split(' ')], env) ?? expect.unreachable()
    expect(init.hasOnlySafeOptions).toBe(true)

    const directory = resolve(await mkdtemp('session-'))
    const runs: { lastArgument: string | undefined; dataDirectory: string | undefined }[] = []
    const run = async (argv: string[], { TF_DATA_DIR }: NodeJS.ProcessEnv) =>
      runs.push({ lastArgument: argv.at(-1), dataDirectory: TF_DATA_DIR })
    const parts = { session: { directory }, sources: { withRegistry: () => '' }, runner: { run }, env }
    await resolveVersionsByTrialInit(init, parts as unknown as ExecTrialInitParts)
    // Modules that a trial installs in place would be missing from the user's file.
    expect(runs).toEqual([
      {
        lastArgument: expect.stringContaining(`-json-into=${directory}`),
        dataDirectory: expect.stringContaining(directory),
      },
    ])
  },
)

test('an option before the subcommand counts when exec decides whether to prepare providers', () => {
  expect(parseInitCommand('tofu', ['tofu', '-help', 'init'], {})?.hasOnlySafeOptions).toBe(false)
})
