import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import {
  chmod,
  copyFile,
  mkdir,
  mkdtemp,
  mkdtempDisposable,
  readFile,
  rm,
  stat,
  symlink,
  writeFile,
} from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import manifest from '../../package.json' with { type: 'json' }
import { writeApplicationDirectory } from '../../packaging/application.ts'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS } from '../../src/base/files/take-lock.ts'
import { SERVER_NODE_ENVIRONMENT, SERVER_NODE_FLAGS } from '../../src/base/runtime/bundled-node.ts'
import { MIRROR_PROCESS_ENV, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { ARBITRARY_UID, asUnprivilegedUser, canUseMountNamespaces, withReadOnlyMount } from './process-isolation.ts'

/** Catches in CI what the text alone shows. `npm run test:image` builds the image. */
describe('the Dockerfile', () => {
  const dockerfile = readFileSync(join(PROJECT_ROOT, 'Dockerfile'), 'utf8')
  const lastStage = dockerfile.slice(dockerfile.lastIndexOf('\nFROM '))

  test('builds on Node 24 by default, and every stage on another base if one is given', () => {
    expect(dockerfile).toMatch(/^ARG BASE=node:24-trixie-slim$/m)
    for (const line of dockerfile.match(/^FROM .*/gm) ?? []) expect(line).toMatch(/ \$\{BASE\}( AS \w+)?$/)
  })

  test("uses nothing that Docker's legacy builder rejects", () => {
    expect(dockerfile).not.toMatch(/^[A-Z]+ .*(--(chmod|link|mount)\b|<<|BUILDPLATFORM)/m)
  })

  test('copies only the application and its configuration into the final image', () => {
    expect(lastStage.match(/^(COPY|ADD) .*/gm)).toEqual([
      'COPY --from=build /src/packaging/files/image-config.yaml /etc/terramirror/config.yaml',
      'COPY --from=build /src/packaging/files/image-config.yaml /etc/terramirror-defaults.yaml',
      'COPY --from=build /app /app',
    ])
  })

  test('starts the mirror without a shell, as a non-root user in group 0', () => {
    expect(lastStage.match(/^(USER|VOLUME|STOPSIGNAL|ENTRYPOINT| *CMD) .*/gm)).toEqual([
      'USER 65532:0',
      'VOLUME ["/data"]',
      'STOPSIGNAL SIGTERM',
      '  CMD ["node", "/app/dist/terramirror.js", "healthcheck"]',
      // As PID 1 of a container, Node.js does not reap the processes that it inherits.
      'ENTRYPOINT ["tini", "-s", "--", "node", "--max-semi-space-size=2", "/app/dist/terramirror.js"]',
      'CMD ["serve"]',
    ])
  })

  test('installs the command terramirror, which runs the entry point with its arguments and variables', async () => {
    await using bin = await mkdtempDisposable(join(tmpdir(), 'test-image-'))
    const steps = lastStage.match(/(?<=^ && ).*\/usr\/local\/bin\/terramirror/gm) ?? []
    execFileSync('sh', ['-c', steps.join('&&').replaceAll(/\/usr\/local\/bin|\/app\/dist/g, bin.path)])
    await symlink(process.execPath, join(bin.path, 'node'))
    const script = 'console.log(...process.execArgv, ...process.argv.slice(2), process.env["a-b"])'
    await writeFile(join(bin.path, 'terramirror.js'), script)
    const env = { PATH: bin.path, 'a-b': 'kept' }
    const output = execFileSync('terramirror', ['explain', 'a  b'], { env, encoding: 'utf8' })
    expect(output).toBe(`${SERVER_NODE_FLAGS.join(' ')} explain a  b kept\n`)
  })

  test("has a start period that outlasts a killed container's lock", () => {
    const [, seconds] = /--start-period=(\d+)s/.exec(lastStage) ?? []
    expect(Number(seconds) * 1000).toBeGreaterThan(DATA_DIR_LOCK_HEARTBEAT_TIMEOUT_MS)
  })

  test('has the memory settings of npm start', () => {
    for (const flag of SERVER_NODE_FLAGS) expect(lastStage).toMatch(new RegExp(`^ENTRYPOINT .*"${flag}"`, 'm'))
    for (const [name, value] of Object.entries(SERVER_NODE_ENVIRONMENT))
      expect(lastStage).toMatch(new RegExp(`^ENV .*\\b${name}=${value}\\b`, 'm'))
  })

  test('has the description and the license of package.json in its OCI labels', () => {
    expect(lastStage).toContain(`org.opencontainers.image.description="${manifest.description}"`)
    expect(lastStage).toContain(`org.opencontainers.image.licenses="${manifest.license}"`)
  })

  test('has a .dockerignore that allows only the paths that the Dockerfile copies', async () => {
    const ignored = (await readFile(join(PROJECT_ROOT, '.dockerignore'), 'utf8'))
      .split('\n')
      .filter((line) => /^[^#]/.test(line))
    const [first, ...kept] = ignored
    expect(first).toBe('*')
    const copied = dockerfile.match(/^COPY (?!--from).*/gm)?.flatMap((line) => line.split(' ').slice(1, -1)) ?? []
    expect(new Set(kept.map((path) => path.split('/')[0]))).toEqual(
      new Set(copied.map((path) => `!${path.split('/')[0]}`)),
    )
  })

  test('includes a configuration that listens on all interfaces and stores data in the volume', async () => {
    const config = parse(await readFile(join(PROJECT_ROOT, 'packaging/files/image-config.yaml'), 'utf8'))
    expect(config).toEqual({ listen: { host: '::' }, dataDir: '/data' })
  })
})

describe.runIf(canUseMountNamespaces)('the application in a container-like environment', () => {
  let directory: string
  let main: string

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'test-image-'))
    await chmod(directory, 0o755)
    await writeApplicationDirectory(join(directory, 'app'))
    main = join(directory, 'app/dist/terramirror.js')
    await copyFile(join(PROJECT_ROOT, 'packaging/files/image-config.yaml'), join(directory, 'config.yaml'))
  })

  afterAll(() => rm(directory, { recursive: true, force: true }))

  /** A volume as Kubernetes and Docker mount it: owned by another user, and writable by group 0. */
  async function makeVolume(name: string, mode = 0o775): Promise<string> {
    await mkdir(join(directory, name))
    await chmod(join(directory, name), mode)
    return join(directory, name)
  }

  test('serves as an arbitrary UID, with a read-only root and a volume that another user owns', async () => {
    await using origin = await startOrigin()
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const volume = await makeVolume('volume')
    // Everything except the volume is read-only, even the temporary directory.
    const script = 'mount --bind "$1" "$1" && mount -o remount,bind,ro / && shift && exec "$@"'
    const isolated = ['unshare', '--mount', 'sh', '-c', script, 'sh', volume] as const
    await using mirror = await spawnMirror({
      origin,
      directory: volume,
      program: [...isolated, ...asUnprivilegedUser([process.execPath, main])],
    })
    expect((await mirror.archive('acme/widget', '1.0.0', 'linux_amd64')).status, mirror.logText).toBe(200)
    expect((await stat(join(volume, 'data'))).uid).toBe(ARBITRARY_UID)
    const { port } = new URL(mirror.url)
    const check = [main, 'healthcheck', '--config', join(volume, 'config.yaml'), '--set', `listen.port=${port}`]
    const [command, ...args] = asUnprivilegedUser([process.execPath, ...check])
    const checked = spawn(command, args, { env: MIRROR_PROCESS_ENV })
    expect(await once(checked, 'exit')).toEqual([0, null])
  })

  test('exits with a one-line error if the volume is not writable', async () => {
    const volume = await makeVolume('closed', 0o755)
    const [command, ...args] = withReadOnlyMount(join(directory, 'app'), asUnprivilegedUser([process.execPath, main]))
    const child = spawn(command, [...args, 'serve', '--set', `dataDir=${volume}/data`], {
      cwd: directory,
      env: MIRROR_PROCESS_ENV,
    })
    const [[code], stderr] = await Promise.all([once(child, 'exit'), text(child.stderr)])
    expect(code).toBe(1)
    expect(stderr).toMatch(
      new RegExp(`^terramirror: Cannot write data directory ${volume}/data as uid ${ARBITRARY_UID}.*\n$`),
    )
  })

  test.each(['"msg":"configuration"', 'setup page'])(
    'stops cleanly as PID 1 if SIGTERM arrives right after it prints %s',
    async (mark) => {
      const volume = await makeVolume(`volume-${mark.length}`)
      const config = ['--set', `dataDir=${volume}`, '--set', 'listen.port=0', '--set', 'log.level=debug']
      const namespace = ['--pid', '--fork', '--kill-child', '--mount-proc']
      const child = spawn('unshare', [...namespace, process.execPath, main, 'serve', ...config], {
        env: MIRROR_PROCESS_ENV,
      })
      let output = ''
      const seen = Promise.withResolvers<void>()
      for (const stream of [child.stdout, child.stderr]) {
        stream.on('data', (data) => {
          output += data
          if (output.includes(mark)) seen.resolve()
        })
      }
      await seen.promise
      const [pid] = (await readFile(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8')).split(' ')
      onTestFinished(() => void child.kill('SIGKILL'))
      process.kill(Number(pid), 'SIGTERM')
      expect(await once(child, 'exit'), output).toEqual([0, null])
      expect(output).toContain('"msg":"stopped"')
    },
  )
})
