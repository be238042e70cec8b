import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { isBuiltin } from 'node:module'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { writeApplicationDirectory } from '../../packaging/application.ts'
import { UNBUNDLED_PACKAGES } from '../../src/base/runtime/unbundled.ts'
import { requestAdmin } from '../fixtures/admin-client.ts'
import { freePort } from '../fixtures/free-port.ts'
import { MIRROR_PROCESS_ENV, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../fixtures/origin/origin-key.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { runsAsRoot } from '../prerequisites.ts'
import { ARBITRARY_UID } from './process-isolation.ts'

const run = promisify(execFile)

let directory: string
let main: string
let origin: TestOrigin

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'test-bundle-'))
  await chmod(directory, 0o755)
  await writeApplicationDirectory(join(directory, 'program'))
  main = join(directory, 'program/dist/terramirror.js')
  origin = await startOrigin()
})

afterAll(async () => {
  await origin[Symbol.asyncDispose]()
  await rm(directory, { recursive: true, force: true })
})

describe('the bundled program', () => {
  test('imports only Node.js built-ins, its own files and the unbundled packages', async () => {
    const files = (await readdir(join(directory, 'program/dist'))).filter((name) => name.endsWith('.js'))
    const imported = new Set<string>()
    for (const name of files) {
      const code = await readFile(join(directory, 'program/dist', name), 'utf8')
      for (const [, specifier = ''] of code.matchAll(/\bfrom ?["']([^"'\s]+)["'];$/gm)) imported.add(specifier)
      for (const [, specifier = ''] of code.matchAll(
        /(?:\brequire|__require|nodeRequire|\bimport) ?\(["']([^"'\s]+)["']\)/g,
      ))
        imported.add(specifier)
      for (const [, specifier = ''] of code.matchAll(/["'](\.\/[\w-]+\.js)["'], import\.meta\.url/g))
        imported.add(specifier)
    }
    expect(imported).toContain('node:https')
    expect(imported).toContain('./package-h1-worker.js')
    // Only error messages of the AWS SDK name these.
    imported.delete('@aws-sdk/signature-v4a')
    imported.delete('@aws-sdk/signature-v4-crt')
    const foreign = [...imported].filter((name) => !isBuiltin(name) && !files.includes(name.replace(/^\.\//, '')))
    expect(UNBUNDLED_PACKAGES).toEqual(expect.arrayContaining(foreign))
  })

  test('loads only zod and semver for the exec shim, and no login code, server code or TLS', async () => {
    const { sources, builtIns } = await traceLoading([main, 'exec-client', directory, 'terraform', 'init'])
    expect(listLibraries(sources)).toEqual(new Set(['zod', 'semver']))
    expect(sources).not.toMatch(/src\/(?:server|client\/login)/)
    expect(builtIns).toContain('http')
    expect(builtIns).not.toContain('tls')
  })

  test('loads only the command line for a simple command', async () => {
    const { sources } = await traceLoading([main, 'version'])
    expect(listLibraries(sources)).toEqual(
      new Set(['zod', 'yaml', 'semver', '@exodus', 'fastest-levenshtein', 'commander']),
    )
    expect(sources).not.toMatch(/src\/server|zod\/v4\/locales\/(?!en)/)
  })

  test.each([
    ['terramirror.js version', 12],
    ['terramirror.js list --help', 35],
    ['terramirror.js exec --help', 60],
    ['terramirror.js exec-client', 8],
    ['terramirror.js healthcheck --set listen.port=none', 6],
    ['route-git.js', 1],
    ['git-remote-helper.js', 2],
  ])('%s loads at most %i files, because each one slows the start', async (command, limit) => {
    const [program = '', ...args] = command.split(' ')
    const { files } = await traceLoading([join(dirname(main), program), ...args])
    expect(files).toContain(program)
    expect(files.length, files.join(' ')).toBeLessThanOrEqual(limit)
  })

  test('has one copy of each module that the entry point loads, so that commands see its state', async () => {
    const read = async (map: string): Promise<string[]> =>
      JSON.parse(await readFile(join(dirname(main), map), 'utf8')).sources
    const maps = (await readdir(dirname(main))).filter((name) => name.endsWith('.map'))
    const copies = (await Promise.all(maps.map(read))).flat()
    const entry = await readFile(new URL('../../src/terramirror.ts', import.meta.url), 'utf8')
    const imported = [...entry.matchAll(/from '\.\/(.+)'$/gm)].map(([, path]) => `../src/${path}`)
    expect(imported).not.toEqual([])
    expect(copies.filter((source) => imported.includes(source)).sort()).toEqual(imported.sort())
  })

  test('has the libraries that HCL functions load on first use', async () => {
    const script = "require('./yaml-parser.js').parseYaml('1').data + require('./regex-engine.js').RE2JS.quote('.')"
    expect((await run(process.execPath, ['-p', script], { cwd: dirname(main) })).stdout).toBe('1\\.\n')
  })

  test('verifies, serves and hashes a provider with a secp256k1 signature outside the source tree', async () => {
    const key = await createOriginSigningKey({ algorithm: 'secp256k1' })
    const { sha256, body } = (await origin.publish({ provider: 'acme/rare', version: '1.0.0', key })).package(
      'linux_amd64',
    )
    await using mirror = await spawnMirror({ origin, program: [process.execPath, main] })
    const archive = await mirror.archive('acme/rare', '1.0.0', 'linux_amd64')
    expect(archive.status, mirror.logText).toBe(200)
    expect(archive.body.length).toBe(body.size)
    const hashes = async () => (await mirror.version('acme/rare', '1.0.0')).json().archives.linux_amd64.hashes
    await expect.poll(hashes).toEqual([`zh:${sha256}`, expect.stringMatching(/^h1:/)])
  })

  test('restarts without loading the code that only a first start, origin request or signature needs', async () => {
    const mirrorDirectory = join(directory, 'lean')
    await mkdir(mirrorDirectory)
    const start = () => spawnMirror({ origin, directory: mirrorDirectory, program: [process.execPath, main] })
    await using first = await start()
    const { caPem } = first
    await first.kill()
    const needless = [
      await findChunk('@peculiar/x509'),
      'dist/regex-engine.js',
      'dist/main-Reflect.js',
      'dist/main-dispatchers.js',
      'dist/healthcheck.js',
      'node_modules',
    ]
    for (const name of needless) await rename(join(directory, 'program', name), join(directory, name.replace('/', '-')))
    try {
      await using again = await start()
      expect((await again.request('/readyz')).status).toBe(200)
      expect(again.caPem).toBe(caPem)
    } finally {
      for (const name of needless)
        await rename(join(directory, name.replace('/', '-')), join(directory, 'program', name))
    }
  })

  test('keeps serving while an upgrade replaces its directory, but fails /readyz until it is back', async () => {
    const { sha256 } = (await origin.publish({ provider: 'acme/late', version: '1.0.0' })).package('linux_amd64')
    await using mirror = await spawnMirror({ origin, program: [process.execPath, main] })
    const [program, old] = [join(directory, 'program'), join(directory, 'old')]
    await rename(program, old)
    try {
      expect(await mirror.request('/readyz')).toMatchObject({ status: 503 })
      expect((await mirror.archive('acme/late', '1.0.0', 'linux_amd64')).status).toBe(200)
      await expect.poll(() => mirror.logText).toContain('PROGRAM_MISSING')
      await mkdir(join(program, 'dist'), { recursive: true })
      await writeFile(join(program, 'dist/main-admin-app.js'), 'throw new Error("another version")')
      const body = { lockFiles: ['# empty'], dryRun: true }
      expect((await requestAdmin(mirror, '/warm', { method: 'POST', body })).json).toMatchObject({ items: [] })
      const configuration = { 'main.tf': 'module "a" {\n source = regex("./a", "./ab")\n}', 'a/main.tf': '' }
      const evaluated = await requestAdmin(mirror, '/warm', { method: 'POST', body: { configuration, dryRun: true } })
      expect(evaluated.json).toMatchObject({ coverage: { notCovered: [] } })
      expect((await requestAdmin(mirror, '/stats')).status).toBe(200)
    } finally {
      await rm(program, { recursive: true, force: true })
      await rename(old, program)
    }
    expect((await mirror.request('/readyz')).status).toBe(200)
    const hashes = async () => (await mirror.version('acme/late', '1.0.0')).json().archives.linux_amd64.hashes
    await expect.poll(hashes).toEqual([`zh:${sha256}`, expect.stringMatching(/^h1:/)])
  })

  test('announces that it runs `serve` if no command is given, and points to --help', async () => {
    const free = ['--set', 'listen.port=0', '--set', `dataDir=${directory}/alone`]
    const child = spawn(process.execPath, [main, ...free], {
      env: MIRROR_PROCESS_ENV,
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const [first] = await once(child.stdout, 'data')
    child.kill('SIGKILL')
    expect(String(first)).toMatch(/^No command: running the mirror, as "terramirror serve" does\. .*--help/)
    const { stdout } = await run(process.execPath, [main, '--help'], { env: MIRROR_PROCESS_ENV })
    expect(stdout).toContain('Without a command it runs the mirror')
  })

  test('includes every file that its documentation and Kustomize files refer to', async () => {
    const root = join(directory, 'program')
    const pages = (await readdir(root, { recursive: true })).filter((name) => /\.md$|kustomization\.yaml$/.test(name))
    const missing: string[] = []
    for (const page of pages.filter((name) => !name.startsWith('node_modules'))) {
      const text = await readFile(join(root, page), 'utf8')
      const links = page.endsWith('.md')
        ? text.matchAll(/\]\(([^)#\s]+)/g)
        : text.matchAll(/^ *- (?:files=)?([\w./-]+)$/gm)
      for (const [, link = ''] of links) {
        if (!/^[a-z]+:/.test(link) && !existsSync(join(root, dirname(page), link))) missing.push(`${page}: ${link}`)
      }
    }
    expect(pages.length).toBeGreaterThan(20)
    expect(missing).toEqual([])
  })

  test('shows the original source files in stack traces', async () => {
    const breaks = 'import net from "node:net"; net.Server.prototype.listen = () => { throw new TypeError("broken") }'
    const args = ['--import', `data:text/javascript,${encodeURIComponent(breaks)}`, main, '--set', 'listen.tls=off']
    const failed = run(process.execPath, [...args, '--set', `dataDir=${directory}/bug`], { env: MIRROR_PROCESS_ENV })
    await expect(failed).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringMatching(/TypeError: broken\n(.*\n)*.*\bsrc\/server\/listener\/listener\.ts:\d+:\d+/),
    })
  })
})

describe('the compile cache', () => {
  let temp: string
  const uid = process.getuid?.()

  beforeEach(async () => {
    temp = await mkdtemp(join(directory, 'tmp-'))
  })

  /** Runs the program once with this temporary directory, and lists the cache entries that it left there. */
  async function start(env: Record<string, string> = {}): Promise<string[]> {
    const { stdout } = await run(process.execPath, [main, '--version'], { env: { TMPDIR: temp, ...env } })
    expect(stdout).toMatch(/^\d+\.\d+\.\d+ \(commit [0-9a-f]{12}(-dirty)?\)\n$/)
    return readdir(join(temp, `terramirror-${uid}`)).catch(() => [])
  }

  test('compiled code is cached in a directory that only the current user can access', async () => {
    expect(await start()).toEqual([expect.stringMatching(/^v24/)])
    expect((await stat(join(temp, `terramirror-${uid}`))).mode & 0o777).toBe(0o700)
  })

  test('compiled code is cached in NODE_COMPILE_CACHE if that is set', async () => {
    expect(await start({ NODE_COMPILE_CACHE: join(temp, 'chosen') })).toEqual([])
    expect(await readdir(join(temp, 'chosen'))).toHaveLength(1)
  })

  test('compiled code is not cached in a directory that other users can write to', async () => {
    await mkdir(join(temp, `terramirror-${uid}`))
    await chmod(join(temp, `terramirror-${uid}`), 0o770)
    expect(await start()).toEqual([])
  })

  test.runIf(runsAsRoot())('compiled code is not cached in a directory that another user owns', async () => {
    await mkdir(join(temp, `terramirror-${uid}`), { mode: 0o700 })
    await chown(join(temp, `terramirror-${uid}`), 54321, 54321)
    expect(await start()).toEqual([])
  })

  test('the program runs without a compile cache if the temporary directory is unusable', async () => {
    expect(await start({ TMPDIR: join(temp, 'none', 'of', 'these'), HOME: '/nonexistent' })).toEqual([])
    await writeFile(join(temp, 'file'), '')
    expect(await start({ TMPDIR: join(temp, 'file') })).toEqual([])
  })
})

describe('healthcheck', () => {
  async function check(config: string, ...args: string[]) {
    const done = run(process.execPath, [main, 'healthcheck', '--config', config, ...args], { env: MIRROR_PROCESS_ENV })
    return done.then(
      () => ({ code: 0, stderr: '' }),
      ({ code, stderr }: { code: number; stderr: string }) => ({ code, stderr }),
    )
  }

  test('exits with 0 while the mirror responds, and otherwise with 1 and a one-line reason', async () => {
    const ca = await createTestCa()
    const { cert, key } = await ca.issue(['mirror.example.test'])
    await writeFile(join(directory, 'cert.pem'), cert)
    await writeFile(join(directory, 'key.pem'), key)
    await writeFile(join(directory, 'client-ca.pem'), ca.caPem)
    const files = { certFile: join(directory, 'cert.pem'), keyFile: join(directory, 'key.pem') }
    for (const tls of ['auto', 'off', files, { ...files, clientCaFile: join(directory, 'client-ca.pem') }]) {
      await using mirror = await spawnMirror({
        origin,
        config: { listen: { host: '0.0.0.0', port: await freePort(), tls } },
        program: [process.execPath, main],
      })
      const { port } = new URL(mirror.url)
      const config = join(mirror.directory, 'config.yaml')
      expect(await check(config, '--set', `listen.port=${port}`), JSON.stringify(tls)).toEqual({ code: 0, stderr: '' })
      await mirror.kill()
      expect(await check(config, '--set', `listen.port=${port}`)).toEqual({
        code: 1,
        stderr: `terramirror: 127.0.0.1 port ${port} does not respond: ECONNREFUSED\n`,
      })
    }
  })

  test('follows the listen options of the running serve, unless it has its own', async () => {
    const script = `exec "$@" --port ${await freePort()} --set listen.tls=off`
    await using mirror = await spawnMirror({ origin, program: ['sh', '-c', script, 'sh', process.execPath, main] })
    const config = join(mirror.directory, 'config.yaml')
    expect(await check(config)).toEqual({ code: 0, stderr: '' })
    expect(await check(config, '--set', `listen.port=${await freePort()}`)).toMatchObject({ code: 1 })
    await mirror.kill()
    expect(await check(config)).toEqual({ code: 1, stderr: expect.stringContaining('the same --config and --set') })
  })

  test('loads neither the other commands nor the server', async () => {
    const settings = ['--set', 'listen.tls=off', '--set', `listen.port=${await freePort()}`]
    const { sources, stderr } = await traceLoading([main, 'healthcheck', ...settings])
    expect(stderr).toContain('does not respond: ECONNREFUSED')
    expect(listLibraries(sources)).toEqual(new Set(['zod', 'yaml', 'semver', '@exodus', 'fastest-levenshtein']))
    expect(sources.match(/src\/(?:server|client|operator|doctor|gateway)\/.*/g)?.sort()).toEqual([
      'src/server/startup/health-check.ts',
    ])
  })

  test('reports an invalid setting with exit code 1, and a usage error with 2', async () => {
    const config = join(directory, 'invalid.yaml')
    await writeFile(config, 'listen: { port: many }\n')
    expect(await check(config)).toEqual({ code: 1, stderr: expect.stringMatching(/^terramirror: .*listen\.port/s) })
    expect(await check(config, '--port')).toEqual({
      code: 2,
      stderr: expect.stringContaining("unknown option '--port'"),
    })
  })

  test.runIf(runsAsRoot())('any local user can run healthcheck, but needs the token for admin commands', async () => {
    await using mirror = await spawnMirror({ origin, program: [process.execPath, main] })
    await chmod(mirror.directory, 0o755)
    const config = ['--config', join(mirror.directory, 'config.yaml')]
    const token = (await readFile(join(mirror.dataDir, 'state/admin-token'), 'utf8')).trim()
    const as = { uid: ARBITRARY_UID, gid: ARBITRARY_UID, cwd: '/' }
    const { port } = new URL(mirror.url)
    await run(process.execPath, [main, 'healthcheck', ...config, '--set', `listen.port=${port}`], {
      ...as,
      env: MIRROR_PROCESS_ENV,
    })
    const stats = [main, 'stats', ...config, '--server', mirror.adminUrl]
    await run(process.execPath, stats, { ...as, env: { ...MIRROR_PROCESS_ENV, TERRAMIRROR_ADMIN_TOKEN: token } })
    await expect(run(process.execPath, stats, { ...as, env: MIRROR_PROCESS_ENV })).rejects.toMatchObject({
      code: 1,
      stderr: expect.stringContaining('admin-token; run this as the user of the mirror'),
    })
  })

  test('does not mistake another server on the port for the mirror', async () => {
    await using mirror = await spawnMirror({ origin, program: [process.execPath, main] })
    await using other = await spawnMirror({ origin, program: [process.execPath, main] })
    const { port } = new URL(other.url)
    const { code, stderr } = await check(join(mirror.directory, 'config.yaml'), '--set', `listen.port=${port}`)
    expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining('does not respond: ') })
  })
})

/** Runs a program, which may fail. `sources` has a line for each source file in the `files` that it loaded. */
async function traceLoading(args: readonly string[]) {
  const hook = `import { registerHooks } from 'node:module'
    registerHooks({ load: (url, context, next) => (console.log(url), next(url, context)) })
    process.on('exit', () => console.log(process.moduleLoadList.join('\\n')))`
  const { stdout, stderr } = await run(
    process.execPath,
    ['--import', `data:text/javascript,${encodeURIComponent(hook)}`, ...args],
    { env: MIRROR_PROCESS_ENV },
  ).catch((error: { stdout: string; stderr: string }) => error)
  const urls = stdout.match(/^file:.*/gm) ?? []
  const maps = await Promise.all(urls.map((url) => readFile(new URL(`${url}.map`), 'utf8').catch(() => '{}')))
  return {
    files: urls.map((url) => basename(url)),
    sources: maps.flatMap((map) => JSON.parse(map).sources ?? []).join('\n'),
    builtIns: stdout.match(/(?<=^NativeModule ).*/gm),
    stderr,
  }
}

function listLibraries(sources: string): Set<string> {
  return new Set(sources.match(/(?<=node_modules\/)[^/]+/g))
}

/** Finds the server's chunk that contains a package. The bundler names a chunk after any one of its files. */
async function findChunk(name: string): Promise<string> {
  const dist = join(directory, 'program/dist')
  for (const map of (await readdir(dist)).filter((file) => /^main-.*\.js\.map$/.test(file))) {
    if ((await readFile(join(dist, map), 'utf8')).includes(`/node_modules/${name}/`))
      return `dist/${basename(map, '.map')}`
  }
  throw new Error(`${name} is not in the bundle`)
}
