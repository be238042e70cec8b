import { expect, test } from 'vitest'
import { HELP_COMMAND_GROUPS } from '../../src/program.ts'
import { listVisibleCommands, loadCliWithAllCommands, readCommandHelp } from './commands-page.ts'

test('--help lists every command in its group, below one "Commands:" line', async () => {
  const [, list = ''] = (await loadCliWithAllCommands()).helpInformation().split(/^Commands:$/m)
  const listed = list.match(/(?<=^ )\S.*|(?<=^ {2})\S+/gm)
  expect(listed).toEqual([...Object.entries(HELP_COMMAND_GROUPS).flat(2), 'help'])
})

test('every example in the help of a command is a valid command line', async () => {
  const program = await loadCliWithAllCommands()
  for (const command of listVisibleCommands(program)) command.action(() => undefined)
  const examples = listVisibleCommands(program).flatMap((command) => readCommandHelp(command).examples)
  expect(examples.length).toBeGreaterThan(80)
  for (const example of examples.filter((line) => line.startsWith('terramirror '))) {
    const [line = ''] = example.split(/ [|>]+ /)
    const args = [...line.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word).slice(1)
    await expect(program.parseAsync(args, { from: 'user' }), example).resolves.toBe(program)
    expect(Object.values(HELP_COMMAND_GROUPS).flat()).toContain(args[0])
  }
})
