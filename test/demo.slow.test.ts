import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { findPrograms } from './clients.ts'
import { MIRROR_PROCESS_ENV } from './fixtures/mirror-fixture.ts'
import { CURRENT_PLATFORM, terraformAvailable } from './fixtures/terraform-cli.ts'
import { hasPrograms } from './prerequisites.ts'
import { RUNS_REPETITIONS, repetitions } from './repetitions.ts'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const terraform = terraformAvailable()

let directory: string

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-demo-'))
  // The demo starts the built program, so `npm run demo` builds first too.
  execFileSync(process.execPath, ['--run', 'build'], { cwd: ROOT, stdio: 'inherit' })
})

afterAll(() => rm(directory, { recursive: true, force: true }))

/** A run of the demo with its own temporary directory and PATH. */
interface Run {
  readonly child: ChildProcess
  readonly tempDir: string
  output(): string
  /** Waits for the exit code. */
  code(): Promise<number | null>
  /** Waits until the output contains `text`. */
  until(text: string): Promise<void>
}

/** Starts the demo with only a shell and `programs` on the PATH. Each value is a path or the text of a script. */
async function startDemo(
  args: readonly string[],
  programs: Readonly<Record<string, string>> = {},
  env: Readonly<Record<string, string>> = { LANG: 'C' },
): Promise<Run> {
  const runDir = await mkdtemp(join(directory, 'run-'))
  const [binDir, tempDir] = [join(runDir, 'bin'), join(runDir, 'tmp')]
  for (const dir of [binDir, tempDir]) await mkdir(dir)
  for (const [name, program] of Object.entries({ sh: '/bin/sh', ...programs })) {
    if (program.startsWith('#!')) await writeFile(join(binDir, name), program, { mode: 0o755 })
    else await symlink(program, join(binDir, name))
  }
  const child = spawn(process.execPath, ['demo/main.ts', ...args], {
    cwd: ROOT,
    env: { PATH: binDir, TMPDIR: tempDir, NODE_COMPILE_CACHE: MIRROR_PROCESS_ENV.NODE_COMPILE_CACHE, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', (chunk: Buffer) => (output += chunk))
  const closed = once(child, 'close')
  return {
    child,
    tempDir,
    output: () => output,
    async code() {
      const [code] = await closed
      return code
    },
    until: (text) => expect.poll(() => output, { timeout: 50_000, interval: 20 }).toContain(text),
  }
}

/** Asserts that the processes named in the output have exited. */
function expectProcessesGone(output: string): void {
  const pids = [...output.matchAll(/process (\d+)/g)].map(([, pid]) => Number(pid))
  for (const pid of pids) expect(() => process.kill(pid, 0)).toThrow('ESRCH')
}

/** Asserts that the output ends with one line for each thing that the demo shows. */
function expectResults(output: string, client: string): void {
  const lastLines = output.trimEnd().split('\n').slice(-4)
  expect(lastLines.map((line) => line.replace(/^ {2}(ok:|✔) /, ''))).toEqual([
    `Network mirror: ${client} installed acme/widget 1.0.0, which the mirror verified and cached`,
    'Tampering: the mirror rejected acme/widget 1.1.0, so it was neither cached nor installed',
    'Warming: one request cached the provider acme/gadget 0.3.0 and the module acme/net/aws 1.0.0',
    `Sidecar: with the origin down, ${client} installed both on a runner, byte for byte`,
  ])
}

describe('the demo without terraform and tofu on the path', () => {
  let run: Run
  let code: number | null
  beforeAll(async () => {
    run = await startDemo(['--svg', join(directory, 'demo.svg')])
    code = await run.code()
  })

  test('acts as the client itself, says so, and succeeds', () => {
    expect(code, run.output()).toBe(0)
    expect(run.output()).toContain('client    the demo itself (neither terraform nor tofu is on the path)')
    expectResults(run.output(), 'the demo')
  })

  test('leaves no process or directory behind', async () => {
    expectProcessesGone(run.output())
    expect(run.output().match(/process \d+/g)).toHaveLength(3)
    expect(await readdir(run.tempDir)).toEqual([])
  })

  test('prints plain ASCII in the C locale, and no colors without a terminal', () => {
    expect(run.output()).toMatch(/^[\n\x20-\x7e]+$/)
    expect(run.output()).toContain('| sidecar |')
  })

  test('writes the same output to an SVG file with --svg', async () => {
    const svg = await readFile(join(directory, 'demo.svg'), 'utf8')
    const [address = 'none'] = /127\.0\.0\.1:\d+/.exec(run.output()) ?? []
    expect(svg).toContain(address)
    expect(svg).toContain('installed both on a runner, byte for byte</text>')
  })
})

describe.skipIf(terraform === undefined)('the demo with the real terraform', () => {
  const programs = { terraform: terraform ?? '' }
  let run: Run
  let code: number | null
  let kept: string
  beforeAll(async () => {
    run = await startDemo(['--keep', '--plain'], programs, { LC_ALL: 'C.UTF-8' })
    code = await run.code()
    kept = /^ {2}kept +(.*)$/m.exec(run.output())?.[1] ?? run.tempDir
  })

  test('succeeds with --keep, and leaves only the directory that it prints', async () => {
    expect(code, run.output()).toBe(0)
    expect((await readdir(run.tempDir)).map((name) => join(run.tempDir, name))).toEqual([kept])
    expectProcessesGone(run.output())
    expect(run.output()).toMatch(/client +Terraform \d+\.\d+\.\d+/)
    expectResults(run.output(), 'terraform')
  })

  test("leaves the warmed provider and module on the runner and in the sidecar's cache", async () => {
    const provider = join(kept, 'runner/.terraform/providers/registry.example.test/acme/gadget/0.3.0', CURRENT_PLATFORM)
    expect(await readdir(provider)).toEqual(['terraform-provider-gadget_v0.3.0'])
    expect(await readdir(join(kept, 'runner/.terraform/modules/net'))).toEqual(['main.tf'])
    const records = join(kept, 'sidecar/data/records')
    expect(await readdir(join(records, 'providers/registry.example.test/acme'))).toEqual(['gadget'])
    expect(await readdir(join(records, 'modules/registry.example.test/acme'))).toEqual(['net'])
  })

  test('prints why the tampered version was rejected', () => {
    expect(run.output()).toContain('502 CHECKSUM_MISMATCH')
    expect(run.output()).toContain('bad response code: 502')
  })

  test('draws no boxes with --plain', () => {
    expect(run.output()).not.toContain('┌')
    expect(run.output()).toContain('✔')
  })

  test.each([
    ...repetitions<[string, string, string]>([
      'the mirror loses the warmed items',
      `/bin/rm -rf data/blobs/sha256; ${terraform} "$@"`,
      'terraform failed in the directory runner',
    ]),
    [
      "the runner's module is not the origin's",
      `${terraform} "$@" && echo >>runner/.terraform/modules/net/main.tf`,
      "the installed files of acme/net/aws 1.0.0 differ from the origin's",
    ],
  ])('fails without results if %s', async (_fault, onRunner, failure) => {
    const script = `#!/bin/sh\nif [ "$1" = -chdir=runner ]; then ${onRunner}; else exec ${terraform} "$@"; fi\n`
    const broken = await startDemo([], { terraform: script })
    expect(await broken.code()).toBe(1)
    expect(broken.output()).toContain(`demo: a check failed: ${failure}\n`)
    expect(broken.output()).not.toContain('ok:')
    expect(await readdir(broken.tempDir)).toEqual([])
    expectProcessesGone(broken.output())
  })
})

test.runIf(RUNS_REPETITIONS && hasPrograms('tofu'))('the demo succeeds with only the real tofu', async () => {
  const run = await startDemo([], { tofu: findPrograms('tofu')[0] ?? '' })
  expect(await run.code(), run.output()).toBe(0)
  expectResults(run.output(), 'tofu')
})

describe('the demo with a fake tofu', () => {
  /** A script that reports the version 1.10.0, and runs `action` for any other command. */
  const tofu = (action: string) =>
    `#!/bin/sh\nif [ "$1" = version ]; then echo '{"terraform_version":"1.10.0"}'; else ${action}; fi\n`

  test('fails if the client reports success but installs nothing', async () => {
    const run = await startDemo([], { tofu: tofu("echo '- Installed all'") })
    expect(await run.code()).toBe(1)
    expect(run.output()).toContain('client    OpenTofu 1.10.0')
    expect(run.output()).toContain(' tofu -chdir=laptop init\n')
    expect(run.output()).toContain('a check failed: tofu did not install acme/widget 1.0.0')
    expect(await readdir(run.tempDir)).toEqual([])
    expectProcessesGone(run.output())
  })

  test('Ctrl-C stops the running client, cleans up, and exits with code 130', async () => {
    const pidFile = join(directory, 'tofu.pid')
    const run = await startDemo([], { tofu: tofu(`echo $$ >'${pidFile}'; exec /bin/sleep 60`) })
    await expect.poll(() => readFile(pidFile, 'utf8').catch(() => ''), { timeout: 50_000 }).toMatch(/\n$/)
    run.child.kill('SIGINT')
    expect(await run.code()).toBe(130)
    expect(await readdir(run.tempDir)).toEqual([])
    expectProcessesGone(`${run.output()} process ${await readFile(pidFile, 'utf8')}`)
  })
})

test.each(['$ cd ', ...repetitions('$ kill')])(
  'Ctrl-C after the demo prints "%s" cleans up and exits with code 130',
  async (text) => {
    const run = await startDemo([])
    await run.until(text)
    run.child.kill('SIGINT')
    expect(await run.code()).toBe(130)
    expect(await readdir(run.tempDir)).toEqual([])
    expectProcessesGone(run.output())
  },
)

describe('the command line of the demo', () => {
  test.each([
    ['--help', 0, 'Usage: npm run demo'],
    ['--halp', 2, "Unknown option '--halp'"],
    ['again', 2, "Unexpected argument 'again'"],
  ])('the argument %s exits with code %i', async (option, code, text) => {
    const run = await startDemo([option])
    expect(await run.code()).toBe(code)
    expect(run.output()).toContain(text)
  })
})
