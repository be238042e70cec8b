import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmod, cp, mkdir, mkdtemp, mkdtempDisposable, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { MIRROR_PROCESS_ENV, spawnMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'
import { prefers, runsAsRoot } from '../../../prerequisites.ts'
import { PROGRAM_ENTRY_POINT } from '../../../programs.ts'

/** Usually older than the version that the mirror needs. */
const SYSTEM_NODE = '/usr/bin/node'

let directory: string

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-start-'))
  // Another user must be able to read the configuration.
  await chmod(directory, 0o755)
})

beforeEach(() => writeConfig({}))

afterAll(() => rm(directory, { recursive: true, force: true }))

interface Run {
  readonly code: number | null
  readonly stdout: string
  readonly stderr: string
}

/** Runs the command and waits for it to exit. */
async function run(
  args: readonly string[],
  {
    uid,
    env,
    node = process.execPath,
    program = PROGRAM_ENTRY_POINT,
  }: { uid?: number; env?: NodeJS.ProcessEnv; node?: string; program?: string } = {},
): Promise<Run> {
  const child = spawn(node, [program, ...args], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...MIRROR_PROCESS_ENV, ...env },
    timeout: 30_000,
    ...(uid === undefined ? {} : { uid, gid: uid }),
  })
  const [[code], stdout, stderr] = await Promise.all([once(child, 'exit'), text(child.stdout), text(child.stderr)])
  return { code, stdout, stderr }
}

async function writeConfig(config: Record<string, unknown>): Promise<string> {
  const file = join(directory, 'config.yaml')
  await writeFile(file, stringify({ listen: { port: 0 }, dataDir: './data', ...config }))
  return file
}

function serve(options?: { uid?: number }): Promise<Run> {
  return run(['serve', '--config', join(directory, 'config.yaml')], options)
}

/** A failure is one human-readable line on stderr, nothing on stdout, and exit code 1. */
function assertOneLine({ code, stdout, stderr }: Run, ...expected: (string | RegExp)[]): void {
  expect(stderr).toMatch(/^terramirror: [^\n]+\n$/)
  for (const part of expected) expect(stderr).toMatch(part)
  expect(stdout).toBe('')
  expect(code).toBe(1)
}

test("a second mirror on the same data directory fails with the first one's PID, and the first keeps running", async () => {
  await using origin = await startOrigin()
  await using first = await spawnMirror({ origin })
  const second = await run(['serve', '--config', join(first.directory, 'config.yaml')])
  const lines = second.stderr.split('\n').filter((line) => !line.startsWith('{'))
  assertOneLine({ ...second, stderr: lines.join('\n') }, `process ${first.child.pid} on `, join(first.dataDir, 'lock'))
  expect((await first.request('/readyz')).status).toBe(200)
  await first.kill()
  await first.start()
  expect((await first.request('/readyz')).status).toBe(200)
})

test('a second mirror that shares only the state directory also fails to start', async () => {
  await using origin = await startOrigin()
  const stateDir = join(directory, 'shared-state')
  await using first = await spawnMirror({ origin, config: { stateDir } })
  await writeConfig({ dataDir: join(directory, 'another'), stateDir })
  const second = await serve()
  const lines = second.stderr.split('\n').filter((line) => !line.startsWith('{'))
  assertOneLine({ ...second, stderr: lines.join('\n') }, `process ${first.child.pid} on `, join(stateDir, 'lock'))
  expect(first.child.exitCode).toBeNull()
})

test.each(['dataDir', 'stateDir'])("SIGTERM ends the wait for another container's lock on %s", async (key) => {
  const locked = await mkdtemp(join(directory, 'locked-'))
  const lock = JSON.stringify({ pid: 7, hostname: 'old-container', since: '', token: '' })
  await writeFile(join(locked, 'lock'), lock)
  const args = [PROGRAM_ENTRY_POINT, 'serve', '--config', await writeConfig({ [key]: locked })]
  const child = spawn(process.execPath, args, { env: MIRROR_PROCESS_ENV })
  onTestFinished(() => void child.kill('SIGKILL'))
  let log = ''
  child.stderr.on('data', (chunk) => (log += chunk))
  await expect.poll(() => log).toMatch(/old-container .* waiting up to/)
  child.kill('SIGTERM')
  expect(await once(child, 'close')).toEqual([0, null])
  expect(await readFile(join(locked, 'lock'), 'utf8')).toBe(lock)
})

describe('data directory permissions', () => {
  test.runIf(runsAsRoot())("under systemd, the error advises copying the owner of the unit's directory", async () => {
    const [unitDirectory, dataDir] = [join(directory, 'unit'), join(directory, 'private/data')]
    await mkdir(dataDir, { recursive: true, mode: 0o755 })
    await chmod(dirname(dataDir), 0o755)
    await symlink('private', unitDirectory)
    await writeConfig({ dataDir })
    const result = await run(['serve'], { uid: 65_534, env: { STATE_DIRECTORY: unitDirectory } })
    assertOneLine(result, `chown -R --reference=${unitDirectory}/ ${dataDir}`)
  })

  test('startup fails with the path and UID if the data directory is below a regular file', async () => {
    await writeFile(join(directory, 'a-file'), 'in the way')
    await writeConfig({ dataDir: './a-file/data' })
    assertOneLine(await serve(), join(directory, 'a-file', 'data'), `uid ${process.getuid?.()}`)
  })

  test.runIf(runsAsRoot())(
    'startup fails with the path, UID, mode and owner if another user owns the data directory',
    async () => {
      const dataDir = join(directory, 'of-root')
      await mkdir(dataDir)
      await chmod(dataDir, 0o755)
      await writeConfig({ dataDir })
      assertOneLine(await serve({ uid: 65_534 }), dataDir, 'uid 65534', 'mode 0755', 'owner 0:0')
      const inPod = await run(['serve'], { uid: 65_534, env: { KUBERNETES_SERVICE_HOST: '127.0.0.1' } })
      assertOneLine(inPod, 'fsGroupChangePolicy: Always')
    },
  )

  test.runIf(runsAsRoot())(
    'startup fails with the path and UID if the user may not create the data directory',
    async () => {
      const dataDir = join(directory, 'of-root', 'below')
      await writeConfig({ dataDir })
      assertOneLine(await serve({ uid: 65_532 }), dataDir, 'uid 65532')
    },
  )

  test.runIf(runsAsRoot())(
    'the mirror starts with a group-writable data directory that another user owns',
    async () => {
      const dataDir = join(directory, 'shared')
      await mkdir(dataDir)
      execFileSync('chown', ['1234:65532', dataDir])
      await chmod(dataDir, 0o770)
      await writeConfig({ dataDir, listen: { port: 0, tls: 'auto' } })
      const child = spawn(
        process.execPath,
        [PROGRAM_ENTRY_POINT, 'serve', '--config', join(directory, 'config.yaml')],
        {
          cwd: directory,
          stdio: ['ignore', 'pipe', 'pipe'],
          env: MIRROR_PROCESS_ENV,
          uid: 65_532,
          gid: 65_532,
        },
      )
      const stderr = text(child.stderr)
      const ended = once(child, 'exit')
      const [notice] = await Promise.race([once(child.stdout, 'data'), ended.then(async () => [await stderr])])
      expect(String(notice)).toMatch(/^Terramirror serves /)
      child.kill('SIGTERM')
      expect((await ended)[0]).toBe(0)
    },
  )

  const mount = (path: string): boolean => {
    try {
      execFileSync('mount', ['-t', 'tmpfs', '-o', 'ro,mode=750', 'tmpfs', path], { stdio: 'ignore' })
      return true
    } catch {
      return prefers('permission to mount a tmpfs', false)
    }
  }

  test('startup fails with the path, UID and mode if the data directory is on a read-only volume', async ({ skip }) => {
    await using volume = await mkdtempDisposable(join(tmpdir(), 'test-read-only-'))
    if (!mount(volume.path)) return skip()
    try {
      await writeConfig({ dataDir: volume.path })
      assertOneLine(await serve(), volume.path, 'uid 0', 'mode 0750', 'EROFS')
    } finally {
      execFileSync('umount', ['-l', volume.path])
    }
  })
})

describe('an invalid configuration', () => {
  const wrong: [string, Record<string, unknown>, RegExp][] = [
    ['an unknown key', { datDir: './data' }, /datDir.*dataDir/],
    ['an unknown nested key', { upstream: { retrys: 3 } }, /upstream\.retrys.*retries/],
    ['a value of the wrong type', { listen: { port: 'many' } }, /listen\.port/],
    ['an invalid host name', { origins: { 'not a host': {} } }, /not a host/],
    ['a variable that is not set', { upstream: { proxy: `${'$'}{env:NOT_SET_ANYWHERE}` } }, /NOT_SET_ANYWHERE/],
    ['a missing certificate file', { listen: { tls: { certFile: './no.crt', keyFile: './no.key' } } }, /no\.(crt|key)/],
    ['missing publisher keys', { origins: { 'a.example': { filesystem: '.', keys: 'none.asc' } } }, /none\.asc/],
    ['a default origin that is not served', { defaultOrigin: 'elsewhere.example' }, /defaultOrigin.*origins/],
  ]

  test.each(wrong)('startup fails with a one-line error for %s', async (_, config, expected) => {
    await writeConfig(config)
    assertOneLine(await serve(), expected)
  })

  test('startup fails with a one-line error if the configuration file is not valid YAML', async () => {
    await writeFile(join(directory, 'config.yaml'), 'listen: { port: [\n')
    assertOneLine(await serve(), /config\.yaml/)
  })

  test('startup fails with a one-line error if the configuration file is missing', async () => {
    assertOneLine(await run(['serve', '--config', './absent.yaml']), /absent\.yaml/)
  })

  test('startup fails with a one-line error for a --set that is malformed or has an unknown key', async () => {
    assertOneLine(await run(['serve', '--set', 'nonsense']), /--set.*KEY=VALUE/)
    assertOneLine(await run(['serve', '--set', 'listen.prot=1']), /listen\.prot.*port/)
  })

  test('startup fails with a one-line error if the port is in use, and leaves no lock file', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const address = server.address()
    const port = typeof address === 'object' ? address?.port : 0
    await writeConfig({ listen: { port }, admin: 'off' })
    const { stderr, ...rest } = await serve()
    server.close()
    const lines = stderr.split('\n').filter((line) => !line.startsWith('{'))
    assertOneLine(
      { ...rest, stderr: lines.join('\n') },
      `port ${port}`,
      /another process listens there.* needs its own listen\.port and admin\.listen\.port/,
    )
    // Nothing is left behind that would stop the next start.
    await expect(readFile(join(directory, 'data', 'lock'))).rejects.toThrow('ENOENT')
  })
})

describe('command-line usage', () => {
  test.each([
    [['serve', '--mode', 'sealed'], /^error: unknown option '--mode'\n\(.* --set mode=sealed\)\n$/],
    [['serve', '9000'], /^error: '9000' must follow --port; with npm: npm start -- --port 9000\n$/],
    [['start'], /^error: unknown command 'start'; did you mean serve\?\n$/],
    [['run', '--detach'], /^error: unknown command 'run'; did you mean serve\?\n$/],
    [['serve', '--config'], /--config/],
    [['bogus'], /^error: unknown command 'bogus'; the commands are (?=.*serve)(?=.*exec)(?=.*warm)[a-z, -]+\n$/],
    [['init'], /^error: unknown command 'init'; .*\n {2}terramirror exec -- terraform init\n.*--help.*\n$/],
    [['plan', '-var', 'key=planted'], /^(?!.*planted).* terramirror exec -- terraform plan\n/s],
    [['tofu', 'init'], / terramirror exec -- tofu init\n/],
    [['purg'], /^error: unknown command 'purg'; did you mean purge\?\n$/],
    [['purg', '--help'], /^error: unknown command 'purg'; did you mean purge\?\n$/],
    [['--config', 'x.yaml', 'stats'], /^error: the command 'stats' must come before its options\n$/],
    [['--json', 'stats'], /^error: unknown option '--json'\n\(a command must come before its options; /],
    [['serve', 'extra'], /^error: serve does not accept 'extra'; .* --set mode=sealed\n$/],
    [['mode=sealed'], /^error: 'mode=sealed' must follow --set; with npm: npm start -- --set mode=sealed\n$/],
  ])('the arguments %j print a usage error and exit with 2', async (args, expected) => {
    const { code, stdout, stderr } = await run(args)
    expect(stderr).toMatch(expected)
    expect(stdout).toBe('')
    expect(code).toBe(2)
  })

  test.each([['--help'], ['help'], ['--version'], ['version'], ['serve', '--help'], ['--set=mode=sealed', '--help']])(
    'the arguments %s %s print to stdout and exit with 0',
    async (...args) => {
      const { code, stdout, stderr } = await run(args.filter((arg) => arg !== undefined))
      expect(stdout).not.toBe('')
      expect(stderr).toBe('')
      expect(code).toBe(0)
    },
  )
})

test('a Node.js that is too old is reported in one line instead of a syntax error', async ({ skip }) => {
  const version = versionOf(SYSTEM_NODE)
  skip(!prefers(`a Node.js older than 24 at ${SYSTEM_NODE}`, Number.parseInt(version ?? '', 10) < 24))
  // Copies the program away from any package that provides a newer Node.js.
  const program = join(directory, 'program')
  await cp(dirname(PROGRAM_ENTRY_POINT), program, { recursive: true })
  await writeFile(join(program, 'package.json'), '{ "type": "module" }')
  const result = await run(['--version'], { node: SYSTEM_NODE, program: join(program, basename(PROGRAM_ENTRY_POINT)) })
  assertOneLine(result, `Node.js ${version} is too old; it needs 24 or newer`)
})

/** Undefined if it is not there. */
function versionOf(node: string): string | undefined {
  try {
    return execFileSync(node, ['-p', 'process.versions.node'], {
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim()
  } catch {
    return undefined
  }
}
