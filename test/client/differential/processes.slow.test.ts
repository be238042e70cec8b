import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { chmod, cp, mkdir, readFile, symlink } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { PROJECT_ROOT } from '../../../packaging/bundle.ts'
import { ENV_PRESERVING_EXEC_SCRIPT } from '../../../src/base/runtime/env-preserving-exec.ts'
import { findPrograms } from '../../clients.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { bufferBody, jsonReply } from '../../fixtures/origin/reply.ts'
import { hasPrograms, prefers } from '../../prerequisites.ts'
import { PROGRAM, PROGRAM_ENTRY_POINT } from '../../programs.ts'
import { type TestLaptop, waitForProcessResult } from '../laptop.ts'
import { ExecComparisonFixture } from './exec-comparison.ts'

/** Stands in for the clients and for git, and saves what it was started with. */
const PROBE = `#!/bin/sh
case $1 in config | rev-parse | ls-remote) exit 0 ;; esac
cat /proc/$$/environ >environment
printf '%s\\0' "$@" >arguments
grep SigIgn /proc/$$/status | tail -c 8 >signals
sh -c 'cd /proc/$PPID/fd && for fd in $(ls -v); do [ $fd -lt 3 -o $fd -ef "$0" ] || echo $fd $(readlink $fd | tr -d 0-9); done' "$0" >descriptors &
wait
echo output; echo error >&2; exit 2
`
const LAUNCHER = join(PROJECT_ROOT, 'packaging/files/terramirror')
/** The first column of the documented table of the variables that `exec` changes. */
const [, TABLE = ''] =
  /^## What the command gets$(.*?)^## /ms.exec(readFileSync(join(PROJECT_ROOT, 'docs/exec.md'), 'utf8')) ?? []
const LISTED = [...TABLE.matchAll(/^\| (`.*?) \|/gm)].flatMap(
  ([, cell = '']) => cell.match(/[A-Z_]{4,}|no_proxy/g) ?? [],
)

const bytes = (minLength: number) =>
  fc.uint8Array({ min: 1, minLength, maxLength: 12 }).map((each) => Buffer.from(each))
const SPECIAL_NAMES = ['IFS', 'PS1', 'PWD', 'OLDPWD', '_', '_1', 'SHLVL', 'ENV', 'BASH_FUNC_f%%', '1st', 'a b', "it's"]
const variable = fc.tuple(
  fc.oneof(fc.stringMatching(/^TF_VAR_[a-z.é-]{1,8}$/), fc.constantFrom(...SPECIAL_NAMES, 'terramirror_path')),
  fc.oneof(
    bytes(0),
    fc.constantFrom("'", '\\', '$HOME $(id) `id`', 'a\n\n', ' ', '-i').map((text) => Buffer.from(text)),
  ),
)

/** A wrapper that sets variables, opens descriptors 3, 9 and 42, and has no shell left when the command starts. */
function startWith(variables: readonly (readonly [string, Buffer])[]): string[] {
  const quote = (text: Buffer): string =>
    `$'${[...text].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('')}'`
  const assignments = variables.map(([name, value]) => quote(Buffer.concat([Buffer.from(`${name}=`), value])))
  return ['bash', '-c', `exec env ${assignments.join(' ')} "$@" 3>log 9< <(:) 42</dev/null`, 'bash']
}

describe.runIf(hasPrograms('make', 'bash'))('a process under exec', () => {
  let world: ExecComparisonFixture
  let laptop: TestLaptop

  beforeAll(async () => {
    world = await ExecComparisonFixture.open()
    laptop = await world.addUser()
    for (const name of ['terraform', 'tofu', 'git']) {
      await laptop.write({ [`bin/${name}`]: PROBE })
      await chmod(join(laptop.home, 'bin', name), 0o755)
    }
    laptop.env.PATH = [join(laptop.home, 'bin'), laptop.env.PATH].join(delimiter)
  })
  afterAll(async () => {
    await laptop?.[Symbol.asyncDispose]()
    await world?.[Symbol.asyncDispose]()
  })

  async function compare(command: readonly string[], options: { wrapper?: string[]; program?: string[] } = {}) {
    const cwd = await laptop.project({ Makefile: 'plan init:\n\t+@tofu $@\n' })
    const read = (name: string) => readFile(join(cwd, name), 'latin1')
    const isListed = (entry: string): boolean => LISTED.includes(entry.replace(/(?<=_)\d+=.*|=.*/s, ''))
    const generated = fc.sample(fc.array(variable, { minLength: 40, maxLength: 40 }), 1).flat()
    const { wrapper = startWith([...generated, ['TF_VAR_a-b', Buffer.of(0xe9)]]), program } = options
    const { observed } = await world.compare(laptop, command, {
      cwd,
      wrapper,
      ...(program && { program }),
      observe: async ({ stdout, stderr }) => ({
        stdout,
        stderr,
        environment: (await read('environment'))
          .split('\0')
          .filter((entry) => !isListed(entry))
          .sort(),
        arguments: await read('arguments'),
        descriptors: await read('descriptors'),
        signals: await read('signals'),
      }),
    })
    return observed
  }

  test.each([
    ['terraform', 'init'],
    ['terraform', 'apply', '-var', 'a= \'"$b\n', ''],
    ['env', 'terraform', '-chdir=.', 'init'],
    ['env', 'tofu', 'apply', '-var', 'a= \'"$b\n', ''],
    ['env', 'git', 'status'],
    ['env', 'git', 'clone', 'https://elsewhere.example.test/a/b'],
    ['env', 'NODE_OPTIONS=--require=./missing', 'tofu', 'get'],
    ['bash', '-c', 'env tofu plan $(printf "\\351"); exit'],
  ])('has the environment, descriptors and arguments of its caller: %s %s %s', async (...command) => {
    const { environment, descriptors } = await compare(command)
    expect(environment).toContain('TF_VAR_a-b=\xe9')
    expect(descriptors).toMatch(/^3 .*log\n9 pipe:\[\]\n(?:.*\n)*42 \/dev\/null\n/)
  })

  test.each(['plan', 'init'])('inherits the jobserver pipe of make for the target %s', async (target) => {
    expect((await compare(['make', '-j2', target], { wrapper: [] })).descriptors).toMatch(/pipe/)
  })

  test.each([
    { command: ['nohup', 'tofu', 'apply'], wrapper: [] },
    { command: ['nohup', 'make', 'init'], wrapper: [] },
    { command: ['tofu', 'apply'], wrapper: ['nohup', 'sh', '-c', '"$@"; exit', 'sh'] },
  ])('ignores a hangup under nohup: $wrapper.0 exec $command', async ({ command, wrapper }) => {
    expect((await compare(command, { wrapper })).signals).toMatch(/[13579bdf]\n$/)
  })

  test("keeps its environment behind the offline package's launcher, even at an unusual path", async () => {
    const root = join(laptop.root, 'label=linux x64')
    for (const [link, target] of [
      ['node/bin/node', process.execPath],
      ['lib/dist', dirname(PROGRAM_ENTRY_POINT)],
    ] as const) {
      await mkdir(dirname(join(root, link)), { recursive: true })
      await symlink(target, join(root, link))
    }
    await cp(LAUNCHER, join(root, 'terramirror'))
    await chmod(join(root, 'terramirror'), 0o755)
    await compare(['terraform', 'init'], { program: ['nice', '-n', '0', join(root, 'terramirror')] })
    expect(await readFile(LAUNCHER, 'utf8')).toContain(ENV_PRESERVING_EXEC_SCRIPT)
  })

  test('keeps its environment if Terramirror restarts with its bundled Node.js', async () => {
    const old =
      'data:text/javascript,process.connected||Object.defineProperty(process.versions,"node",{value:"20.0.0"})'
    await compare(['terraform', 'init'], { program: [process.execPath, '--import', old, PROGRAM_ENTRY_POINT] })
  })

  test.each([
    ['bash', '--posix'],
    ...findPrograms('busybox')
      .slice(0, 1)
      .map((program) => [program, 'sh']),
  ])('keeps a variable with a hyphen in its name if sh is %s', async (...shell) => {
    const script = `${ENV_PRESERVING_EXEC_SCRIPT}\nterramirror_run`
    const { stdout, stderr } = await waitForProcessResult(
      laptop.start([...shell, '-c', script], { env: { 'a-b': "c'd" } }),
    )
    expect({ lines: stdout.split('\n'), stderr }).toEqual({ lines: expect.arrayContaining(["a-b=c'd"]), stderr: '' })
  })

  test('starts although its environment has more than half of the usual size limit', async () => {
    const env = Object.fromEntries(Array.from({ length: 12 }, (_, index) => [`TF_VAR_${index}`, 'x'.repeat(100_000)]))
    expect(await laptop.exec(['env', 'tofu', 'plan'], { env })).toMatchObject({ code: 2, stdout: 'output\n' })
  })

  test('a version manager that searches the PATH does not loop with the shim', async () => {
    const others = '$(echo "$PATH" | tr : "\\n" | grep -v /manager | paste -sd:)'
    const manager = `#!/bin/sh\nexec "$(PATH=${others}; command -v tofu)" "$@"\n`
    const directory = await laptop.project({ 'manager/tofu': manager })
    await chmod(join(directory, 'manager/tofu'), 0o755)
    const env = { PATH: [join(directory, 'manager'), laptop.env.PATH].join(delimiter) }
    for (const command of ['plan', 'init']) {
      expect(await laptop.exec(['env', 'tofu', command], { env })).toMatchObject({ code: 2, stdout: 'output\n' })
    }
  })

  test.each(['git status', 'tofu plan', 'tofu init'])('runs through a link to its shim: %s', async (command) => {
    const script = `ln -s "$(command -v $1)" . && PATH=$PWD:$PATH "$@"`
    const cwd = await laptop.project({ '.keep': '' })
    expect(await laptop.exec(['sh', '-c', script, 'sh', ...command.split(' ')], { cwd })).toMatchObject({
      code: 2,
      stdout: 'output\n',
    })
  })

  test("exec keeps a registry's other services if the user has a token for it", async () => {
    const { origin } = world.stage
    origin.page(REGISTRY_HOST, '/.well-known/terraform.json', {
      status: 302,
      headers: { location: '/moved/services.json' },
      body: bufferBody(''),
    })
    origin.page(REGISTRY_HOST, '/moved/services.json', jsonReply(200, { ...origin.services(), 'tfe.v2': 'api/' }))
    const read = async (token: string) => {
      const env = {
        NODE_EXTRA_CA_CERTS: laptop.env.SSL_CERT_FILE,
        [`TF_TOKEN_${REGISTRY_HOST.replaceAll('.', '_')}`]: token,
      }
      return (await laptop.exec(['sh', '-c', 'cat "$TERRAFORM_CONFIG"'], { env })).stdout
    }
    expect(await read('secret')).toContain(`"tfe.v2" = "https://${REGISTRY_HOST}/moved/api/"`)
    expect(await read('')).not.toContain('tfe.v2')
  })

  describe('signals', () => {
    const PRINTED = ['SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2', 'SIGALRM']
    const withOwnMounts = (script: string) => ['unshare', '-rm', 'sh', '-ec', `${script}; exec "$@"`, 'sh']
    const canMount = prefers(
      'mount namespaces',
      spawnSync('unshare', ['-rm', 'mount', '--bind', '/bin/sh', '/bin/sh']).status === 0,
    )

    /** Starts a command that prints its signals, and resolves when exec is passing them on. */
    async function start({ wrapper = [], system = [] }: { wrapper?: string[]; system?: string[] } = {}) {
      const script = `for (const name of ${JSON.stringify(PRINTED)}) process.on(name, () => console.log(name))
        process.on('SIGTERM', () => process.exit(7)); setInterval(() => {}, 1000); console.log('started')`
      const command = [...system, ...PROGRAM, 'exec', '--', ...wrapper, process.execPath, '--eval', script]
      const child = laptop.start(command, { detached: true })
      const pid = child.pid ?? Number.NaN
      const lines = createInterface(child.stdout as Readable)[Symbol.asyncIterator]()
      const closed = once(child, 'close')
      const readLine = async () => (await lines.next()).value
      const expectDelivery = async (target: number, signal: string) => {
        process.kill(target, signal)
        expect(await readLine()).toBe(signal)
      }
      const expectNoRepetition = async () => {
        process.kill(pid, 'SIGTERM')
        expect(await Array.fromAsync(lines)).toEqual([])
        expect(await closed).toEqual([7, null])
      }
      expect(await readLine()).toBe('started')
      await expectDelivery(pid, 'SIGUSR2')
      return { pid, closed, readLine, expectDelivery, expectNoRepetition }
    }

    test('each signal to the process reaches the command exactly once', async () => {
      const { pid, expectDelivery, expectNoRepetition } = await start()
      for (const signal of PRINTED) await expectDelivery(pid, signal)
      await expectNoRepetition()
    })

    test.each([{ wrapper: [] }, { wrapper: ['setsid'] }])(
      'a signal to the process group reaches the command exactly once, with the wrapper $wrapper',
      async ({ wrapper }) => {
        const { pid, expectDelivery, expectNoRepetition } = await start({ wrapper })
        await expectDelivery(-pid, 'SIGINT')
        await expectNoRepetition()
      },
    )

    test.for([
      { name: 'this system', system: [] },
      { name: 'a system whose sh is Bash', system: withOwnMounts('mount --bind "$(command -v bash)" /bin/sh') },
      {
        name: "a system with cat only on the user's PATH",
        system: withOwnMounts('cp /bin/cat ~/bin/; mount --bind /dev/null /bin/cat'),
      },
    ])('a signal to the group and another to the process each arrive once on $name', async ({ system }, { skip }) => {
      skip(system.length > 0 && !canMount)
      const { pid, readLine, expectDelivery, expectNoRepetition } = await start({ system })
      for (const toGroup of PRINTED) {
        for (const toProcess of PRINTED.filter((signal) => signal !== toGroup)) {
          // A stopped process gets its signals together, and not in the order in which they were sent.
          process.kill(pid, 'SIGSTOP')
          process.kill(-pid, toGroup)
          process.kill(pid, toProcess)
          process.kill(pid, 'SIGCONT')
          expect([await readLine(), await readLine()].sort()).toEqual([toGroup, toProcess].sort())
          // This shows that exec is ready for the next signal to the group.
          await expectDelivery(pid, toProcess)
        }
      }
      await expectNoRepetition()
    })

    test('killing exec kills the command', async () => {
      const { pid, closed } = await start()
      process.kill(pid, 'SIGKILL')
      expect(await closed).toEqual([null, 'SIGKILL'])
    })
  })

  test.each([
    { args: ['--', 'touch', 'ran'], env: { TERRAMIRROR_URL: '$MIRROR_URL' }, says: 'TERRAMIRROR_URL: expected' },
    { args: ['--', 'touch', 'ran'], env: { TERRAMIRROR_LINK_MODE: 'hard' }, says: 'link or copy' },
    { args: ['touch', 'ran', '-detailed-exitcode'], says: 'put -- before the command' },
    { args: ['touch', 'ran', '--version'], says: '' },
    { args: ['touch', 'ran', '--help'], says: '' },
    { args: ['--'], says: 'missing required argument' },
  ])('exec exits with 1 if it does not start the command: $args $env', async ({ args, env = {}, says }) => {
    expect(await laptop.terramirror(['exec', ...args], { env })).toMatchObject({
      code: 1,
      stderr: expect.stringContaining(says),
    })
    expect(existsSync(join(laptop.home, 'ran'))).toBe(false)
  })

  test('exec rejects an argument that is not valid UTF-8', async () => {
    const command = ['sh', '-c', '"$@" "$(printf "\\351")"', 'sh', ...PROGRAM, 'exec', '--', 'echo']
    expect(await waitForProcessResult(laptop.start(command))).toMatchObject({ code: 1, stdout: '' })
  })
})
