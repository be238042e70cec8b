import { execFile, execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, mkdir, mkdtemp, readFile, realpath, rm, symlink, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, inject, test } from 'vitest'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { findPrograms } from '../clients.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, REGISTRY_HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { hasPrograms, requires } from '../prerequisites.ts'
import { BASE_ENV, shellQuote } from '../programs.ts'
import { repetitions } from '../repetitions.ts'
import { COPY_NODE_MODULES_COMMAND } from './copy-dependencies.ts'

/** Tests packing and installing the project with npm. npm contacts the package registry, as `npm ci` does. */

const run = promisify(execFile)
const MINUTE = 60_000

let directory: string
/** A clone of the working tree, including uncommitted changes. */
let clone: string
let commit: string
let packing: Promise<string> | undefined

beforeAll(async () => {
  // On the disk, not in memory: each installation is more than 200 MB, most of it Node.js.
  directory = await mkdtemp('/var/tmp/test-install-')
  await chmod(directory, 0o755)
  clone = join(directory, 'clone')
  const script = `
    mkdir "$1" && cd "$2" && git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$1" &&
    ${COPY_NODE_MODULES_COMMAND} && cd "$1" && git init -q && git add . &&
    git -c user.name=test -c user.email=test@example.test commit -qm test && git rev-parse --short=12 HEAD`
  commit = (await run('sh', ['-c', script, 'sh', clone, PROJECT_ROOT], { maxBuffer: 1e8 })).stdout.trim()
})
afterAll(() => rm(directory, { recursive: true, force: true }))

const NODES = {
  'Node.js 20': findPrograms('node').findLast((program) => majorOf(program) === 20),
  'Node.js 24': process.execPath,
}
const hasOldNode = requires('Node.js 20', NODES['Node.js 20'] !== undefined)
/** With the old Node.js, npm has more to do: it must build with the one that it installs. */
const INSTALLING_NODE = NODES['Node.js 20'] ?? NODES['Node.js 24']

function majorOf(node: string): number {
  return Number.parseInt(execFileSync(node, ['-p', 'process.versions.node'], { encoding: 'utf8' }), 10)
}

/** The environment of someone who has this Node.js on the PATH, with its own npm if it has one. */
async function environmentWith(node: string): Promise<NodeJS.ProcessEnv> {
  const bin = await mkdtemp(join(directory, 'bin-'))
  await symlink(node, join(bin, 'node'))
  const npm = join(dirname(node), 'npm')
  if (existsSync(npm)) await symlink(npm, join(bin, 'npm'))
  // Removes the directories that `npm test` prepends to the PATH.
  const path = (process.env.PATH ?? '').split(delimiter).filter((entry) => !entry.includes('node_modules'))
  return { ...inject('userEnvironment'), PATH: [bin, ...path].join(delimiter), npm_config_loglevel: 'error' }
}

/** Installing from a git URL fetches all dependencies and builds for minutes, so only `test:package` does it. */
const SOURCES = [
  { source: 'the packed file', node: INSTALLING_NODE, prepare: packFile },
  ...Object.entries(NODES).flatMap(([name, node]) =>
    node && process.env.PACKAGING
      ? [{ source: `the git URL and ${name}`, node, prepare: async () => `git+file://${clone}` }]
      : [],
  ),
]

describe.runIf(hasPrograms('script')).each(SOURCES)('npm install from $source', ({ source, node, prepare }) => {
  let prefix: string
  let command: string
  let terminal: string

  beforeAll(async () => {
    prefix = join(directory, source)
    command = join(prefix, 'bin/terramirror')
    const env = await environmentWith(node)
    const install = 'npm install --global --prefix "$TARGET" --prefer-offline --loglevel=warn --no-progress "$SOURCE"'
    const options = { cwd: directory, env: { ...env, TARGET: prefix, SOURCE: await prepare() } }
    terminal = (await run('script', ['--quiet', '--return', '--command', install, '/dev/null'], options)).stdout
  }, 10 * MINUTE)

  test("installs all files outside npm's cache, and prints progress if it has to build", async () => {
    expect(await realpath(command)).toBe(join(prefix, 'lib/node_modules/terramirror/dist/terramirror.js'))
    expect(terminal).not.toContain('TAR_ENTRY_ERROR')
    expect(/installing the build tools.*building the program/s.test(terminal)).toBe(prepare !== packFile)
  })

  // `test:package` also runs the command with the other version of Node.js.
  const nodes = Object.entries(NODES).filter(([, each]) => process.env.PACKAGING || each === node)
  test.for(nodes)(
    'installs a command that prints its commit, serves and stops, with %s on the PATH',
    async ([, node], { skip }) => {
      const env = await environmentWith(node ?? skip())
      expect((await run(command, ['--version'], { env })).stdout).toMatch(`(commit ${commit})\n`)

      await using origin = await startOrigin()
      await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
      await using mirror = await spawnMirror({ origin, program: ['env', `PATH=${env.PATH}`, command] })
      if (terraformAvailable() !== undefined) {
        await using terraform = await createMirrorWorkspace(mirror)
        const { code, output } = await terraform.run(['init'])
        expect(code, output).toBe(0)
        expect(await terraform.installed()).toEqual([`${REGISTRY_HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
      }
      expect((await mirror.request('/install/terramirror.tgz')).status).toBe(200)
      const ended = once(mirror.child, 'exit')
      mirror.child.kill('SIGTERM')
      expect(await ended).toEqual([0, null])
    },
  )
})

test.runIf(hasOldNode)(
  'a clone builds with Node.js 20, although npm 10 removes the link to the Node.js that it installed',
  async () => {
    const env = await environmentWith(INSTALLING_NODE)
    await packFile()
    expect((await run('node', [join(clone, 'dist/terramirror.js'), '--version'], { env })).stdout).toContain(commit)
  },
  10 * MINUTE,
)

describe.runIf(hasOldNode)('installing with Node.js 20', () => {
  /** Runs our `prepare` script in a project that has a build tool, and on Linux also Node.js 24. */
  async function install({ os, build = 'true' }: { os: string; build?: string }) {
    const cwd = await mkdtemp(join(directory, 'project-'))
    const node = join(cwd, 'node')
    await mkdir(node)
    await writeFile(join(node, 'package.json'), JSON.stringify({ name: 'node', version: '24.0.0', bin: 'run' }))
    await writeFile(join(node, 'run'), `#!/bin/sh\nexec ${shellQuote(process.execPath)} "$@"\n`)
    const dependencies = os === 'linux' ? { node: 'file:node' } : {}
    await writeProject(cwd, { build, dependencies })
    const env = { ...BASE_ENV, PATH: (await environmentWith(INSTALLING_NODE)).PATH }
    return spawnSync('npm', ['install', '--offline', '--no-update-notifier'], { cwd, env, encoding: 'utf8' })
  }

  test('tells the user to install Node.js 24 on a system for which we do not supply it', async () => {
    const { status, stderr } = await install({ os: 'darwin' })
    expect(status).toBe(1)
    expect(stderr.replace(/^npm .*\n/gm, '')).toMatch(/^terramirror: Node\.js 20.* install Node\.js 24 or newer .*\n$/)
  })

  test('explains the engine warnings where we supply Node.js 24', async () => {
    const stderr = expect.stringContaining("you can ignore npm's EBADENGINE warnings")
    expect(await install({ os: 'linux' })).toMatchObject({ status: 0, stderr })
  })

  test('exits with the error output and exit code of a failed build', async () => {
    const { status, stderr } = await install({ os: 'linux', build: 'echo broken; exit 3' })
    expect(status).toBe(3)
    expect(stderr.replace(/^npm .*\n/gm, '')).toMatch(/\nbroken\n$/)
  })
})

test.each([
  ...repetitions('export NODE_ENV=production && npm ci && npm start'),
  'npm ci --omit=dev && npm start',
  'npm ci --ignore-scripts && npm prune --omit=dev && npm start',
  'export HOME=$PWD/home && mkdir ~ && echo allow-scripts=terramirror > ~/.npmrc && npm start',
])('"%s" installs the build tools once, and starts', async (commands) => {
  const cwd = await mkdtemp(join(directory, 'project-'))
  await mkdir(join(cwd, 'node_modules'))
  await writeProject(cwd, { build: 'test -d node_modules/rolldown', dependencies: {} })
  const env = { ...BASE_ENV, npm_config_offline: 'true', npm_config_update_notifier: 'false' }
  const script = `npm install --package-lock-only --ignore-scripts && ${commands}`
  const { stdout, stderr } = await run('sh', ['-c', script], { cwd, env })
  expect(stderr.match(/installing the build tools/g)).toHaveLength(1)
  expect(stdout).toMatch(/^started$/m)
})

/** Writes a project with our `prepare` and `prestart` scripts, whose build tool needs no registry. */
async function writeProject(
  cwd: string,
  { build, dependencies }: { build: string; dependencies: object },
): Promise<void> {
  await symlink(join(PROJECT_ROOT, 'packaging'), join(cwd, 'packaging'))
  await mkdir(join(cwd, 'tool'))
  await writeFile(join(cwd, 'tool/package.json'), JSON.stringify({ name: 'rolldown', version: '1.0.0' }))
  const { prepare, prestart } = JSON.parse(await readFile(join(PROJECT_ROOT, 'package.json'), 'utf8')).scripts
  const scripts = { prepare, prestart, build, start: 'echo started' }
  const devDependencies = { rolldown: 'file:tool' }
  await writeFile(join(cwd, 'package.json'), JSON.stringify({ scripts, dependencies, devDependencies }))
}

/** Returns the path of the clone's tarball. The clone is built only once, whichever test needs it first. */
function packFile(): Promise<string> {
  packing ??= buildAndPack()
  return packing
}

/** Runs `npm pack` in the clone as npm 10 leaves it: without the link to the Node.js that it installed. */
async function buildAndPack(): Promise<string> {
  const env = await environmentWith(INSTALLING_NODE)
  await rm(join(clone, 'node_modules/.bin/node'))
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', directory], { cwd: clone, env })
  return join(directory, stdout.trim().split('\n').at(-1) ?? '')
}
