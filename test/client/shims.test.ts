import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { shellQuote } from '../../src/base/runtime/shell-quote.ts'
import { splitClientArguments } from '../../src/client/exec/client-arguments.ts'
import { isDownloadingCommand } from '../../src/client/exec/run-client.ts'
import { ExecSession, type ExecSessionSettings } from '../../src/client/exec/session.ts'
import { writeShims } from '../../src/client/exec/shims.ts'
import { parseInitCommand } from '../../src/client/prepare/init-command.ts'
import { hasPrograms } from '../prerequisites.ts'
import { BASE_ENV } from '../programs.ts'

const UNIT = `cache/${'a'.repeat(27)}/${'B-_'.repeat(9)}`

describe.runIf(hasPrograms('git'))('a shim', () => {
  const opened = new AsyncDisposableStack()
  let PATH: string

  beforeAll(async () => {
    await mkdir('bin')
    for (const name of ['node', 'tofu', 'terragrunt'])
      await writeFile(`bin/${name}`, `#!/bin/sh\n: > ran-${name}`, { mode: 0o755 })
    for (const path of ['own', '.terraform/modules/a', '.terraform/modules/nested', 'data/modules/a', UNIT])
      execFileSync('git', ['init', '--quiet', path], { env: BASE_ENV })
    for (const path of ['own', '.terraform/modules/nested']) await writeFile(`${path}/.gitmodules`, '')
    vi.stubEnv('PATH', `${resolve('bin')}:${process.env.PATH}`)
    using _node = vi.spyOn(process, 'execPath', 'get').mockReturnValue(resolve('bin/node'))
    const session = await ExecSession.create(
      { configVariable: { name: 'TERRAFORM_CONFIG' } } as ExecSessionSettings,
      opened,
    )
    expect(await writeShims(session, process.env)).toBeUndefined()
    PATH = [session.clientShims, session.gitShims, session.terragruntShim, process.env.PATH].join(':')
    vi.unstubAllEnvs()
  })
  afterAll(() => opened.disposeAsync())

  /** Which of the stand-ins the command starts. */
  async function run(command: string): Promise<string[]> {
    execFileSync('sh', ['-c', `${command} || :`], { env: { ...BASE_ENV, PATH }, stdio: 'ignore' })
    const started = ['node', 'tofu', 'terragrunt'].filter((name) => existsSync(`ran-${name}`))
    for (const name of started) await rm(`ran-${name}`)
    return started
  }

  test.each([
    'tofu plan',
    'tofu init -help',
    'tofu providers',
    'tofu -chdir=lock providers schema -json',
    'terragrunt --version',
    'terragrunt hcl fmt --check',
    'git -C own commit -m clone',
    'git -C clone status',
    'git -C own fetch',
    'git -C own submodule update',
    'git -C .terraform/modules/a submodule update --init --recursive',
  ])('starts no Node.js for a call that cannot download: %s', async (command) => {
    expect(await run(command)).toEqual([...(command.match(/^t\w+/) ?? [])])
  })

  test.each([
    'tofu init -var "flags=a -h b"',
    'tofu -chdir=a providers lock',
    'tofu providers mirror a',
    'terragrunt plan',
    'git -c a.b=c --no-pager clone missing',
    'git -C .terraform/modules/a pull',
    'git -C .terraform/modules/nested submodule update',
    'TF_DATA_DIR=./data/ git -C data/modules/a fetch',
    `git -C ${UNIT} fetch`,
  ])('starts Node.js for a call that may download: %s', async (command) => {
    expect(await run(command)).toEqual(['node'])
  })

  test.each<[string[], string | undefined]>([
    [[], undefined],
    [['-no-color'], undefined],
    [['-chdir=a=b'], 'a=b'],
    [['--chdir=a b'], 'a b'],
    [['-chdir', 'infra'], 'infra'],
    [['--chdir', 'infra'], 'infra'],
    [['-chdir', 'init'], 'init'],
    [['-chdir', 'plan'], 'plan'],
    [['-chdir', '-chdir'], '-chdir'],
    [['-chdir', ''], ''],
    [['-chdir='], ''],
    [['-chdirs'], undefined],
    [['-no-color', '-chdir=a', '--chdir', 'b'], 'b'],
  ])('finds the same subcommand as exec after %j', async (options, chdir) => {
    for (const subcommand of ['init', 'get', 'plan', undefined]) {
      const args = subcommand === undefined ? options : [...options, subcommand, '-chdir', 'other']
      const downloads = subcommand === 'init' || subcommand === 'get'
      expect(await run(['tofu', ...args].map(shellQuote).join(' ')), subcommand).toEqual([downloads ? 'node' : 'tofu'])
      expect(splitClientArguments(args)).toMatchObject({ chdir, subcommand })
      expect(isDownloadingCommand(args)).toBe(downloads)
      expect(parseInitCommand('tofu', ['tofu', ...args], {})?.directory).toBe(
        downloads ? resolve(chdir ?? '') : undefined,
      )
    }
  })
})
