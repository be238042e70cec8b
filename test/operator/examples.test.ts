import { readFileSync } from 'node:fs'
import { Command, CommanderError } from 'commander'
import { beforeAll, describe, expect, test } from 'vitest'
import { addClientConfig } from '../../src/client/commands/client-config.ts'
import { addConfigOptions } from '../../src/command-line/config-options.ts'
import { addLazyCommands } from '../../src/command-line/lazy-commands.ts'
import { addDoctor } from '../../src/doctor/command.ts'
import { addGateway } from '../../src/gateway/command.ts'
import { addCompletion } from '../../src/operator/commands/completion.ts'
import { addConfig } from '../../src/operator/commands/config.ts'
import { OPERATOR_COMMANDS } from '../../src/operator/commands/operator-commands.ts'
import { addToken } from '../../src/operator/commands/token.ts'
import { runCommand } from '../fixtures/run-command.ts'

/** The commands that need no running mirror. */
const LOCAL_COMMANDS = ['serve', 'client-config', 'config', 'healthcheck', 'doctor', 'gateway', 'token', 'completion']
/** The clients of the admin API. */
const COMMANDS = [
  'warm',
  'list',
  'show',
  'purge',
  'refresh',
  'pin',
  'verify',
  'export',
  'import',
  'publish',
  'unpublish',
  'explain',
  'policy',
  'usage',
  'wanted',
  'jobs',
  'stats',
  'origins',
]

const page = readFileSync(new URL('../../docs/commands.md', import.meta.url), 'utf8')

/** The commands of ours in a text, one for each line that begins with one. */
function examplesIn(text: string): string[] {
  return [...text.matchAll(/^ *(terramirror (?:.*\\\n)*.*)$/gm)].map(([, line = '']) => line.replaceAll('\\\n', ' '))
}

/** Words as a shell splits them: quotes, and nothing behind a pipe or a redirection. */
function wordsOf(line: string): string[] {
  const [command = ''] = line.split(/ [|>] /)
  const words = command.matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g)
  return [...words].map(([, single, double, plain]) => single ?? double ?? plain ?? '')
}

/** The words of an example without what explains it: two spaces and more, then text. */
const exampleWords = (line: string) => wordsOf(line.replace(/(\S) {2,}\S.*$/, '$1'))

/** Parses a command line without doing anything; the name of the command that it means. */
async function parse(words: readonly string[]): Promise<string> {
  let ran = ''
  const program = new Command('terramirror').exitOverride().configureOutput({ writeErr: () => undefined })
  for (const name of ['serve', 'healthcheck']) addConfigOptions(program.command(name))
  addClientConfig(program)
  addConfig(program)
  addDoctor(program)
  addGateway(program)
  addToken(program)
  await addLazyCommands(program, OPERATOR_COMMANDS, words)
  await addCompletion(program, words.slice(1))
  const disarm = (command: Command): void => {
    for (const child of command.commands) {
      child.action(() => {
        ran = child.name()
      })
      disarm(child)
    }
  }
  disarm(program)
  try {
    await program.parseAsync(words.slice(1), { from: 'user' })
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error
    throw new Error(`${words.join(' ')}: ${error.message}`)
  }
  return ran
}

describe('--help', () => {
  const pages = [
    ...COMMANDS.map((name) => [name]),
    ...['set', 'show', 'list', 'delete'].map((name) => ['pin', name]),
    ...['list', 'show', 'watch', 'cancel'].map((name) => ['jobs', name]),
  ]

  test.each(pages.filter(([name, sub]) => sub !== undefined || !['pin', 'jobs'].includes(name ?? '')))(
    'of %s %s has examples, which are right, and the exit codes',
    async (...words) => {
      const { code, stdout } = await runCommand([...words.filter(Boolean), '--help'])
      expect(code).toBe(0)
      expect(stdout).toContain('Exit codes:')
      const examples = examplesIn(stdout)
      expect(examples.length).toBeGreaterThan(0)
      for (const line of examples) expect(await parse(exampleWords(line))).not.toBe('')
    },
  )
})

describe('docs/commands.md', () => {
  let examples: string[]
  beforeAll(() => {
    examples = [...page.matchAll(/^```sh\n(.*?)^```$/gms)].flatMap(([, block = '']) => examplesIn(block))
  })

  test('has a section for each command', () => {
    const sections = [...page.matchAll(/^## `terramirror ([\w-]+)/gm)].map(([, name]) => name)
    expect(sections).toEqual([...LOCAL_COMMANDS, ...COMMANDS])
  })

  test('has no command line that does not parse', async () => {
    expect(examples.length).toBeGreaterThan(25)
    const seen = new Set<string>()
    for (const line of examples) seen.add(await parse(wordsOf(line.replace(/ +#.*$/, ''))))
    expect(seen).not.toContain('')
  })

  test('names every option', async () => {
    for (const name of ['client-config', 'token', ...COMMANDS]) {
      const { stdout } = await runCommand([name, '--help'])
      const options = [...stdout.matchAll(/^ {2}(?:-\w, )?(--[\w-]+)/gm)].map(([, option = '']) => option)
      const named = page.match(/--[\w-]+/g)
      for (const option of options.filter((option) => option !== '--help')) expect(named).toContain(option)
    }
  })
})
