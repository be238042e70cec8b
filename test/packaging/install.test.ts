import { execFile, execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { chmod, mkdir, mkdtemp, rm, symlink } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { PROJECT } from '../../packaging/bundle.ts'
import { findPrograms } from '../clients.ts'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { createMirrorWorkspace, HOST } from '../fixtures/mirror-workspace.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { requires } from '../prerequisites.ts'

/*
 * What npm makes of the project, and what people get who install that. npm asks the package registry, as `npm ci` does.
 */

const run = promisify(execFile)
const MINUTE = 60_000

let folder: string
/** A clone of the project as it is here, with its last changes. */
let clone: string
let commit: string

beforeAll(async () => {
  // On the disk, not in memory: each installation is more than 200 MB, most of it Node.js.
  folder = await mkdtemp('/var/tmp/test-install-')
  await chmod(folder, 0o755)
  clone = join(folder, 'clone')
  const script = `
    mkdir "$1" && cd "$2" && git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$1" &&
    { cp -a --link node_modules "$1/" || cp -a node_modules "$1/"; } && cd "$1" && git init -q && git add . &&
    git -c user.name=test -c user.email=test@example.test commit -qm test && git rev-parse --short=12 HEAD`
  commit = (await run('sh', ['-c', script, 'sh', clone, PROJECT], { maxBuffer: 1e8 })).stdout.trim()
})
afterAll(() => rm(folder, { recursive: true, force: true }))

const NODES = {
  'Node.js 20': findPrograms('node').find((program) => majorOf(program) === 20),
  'Node.js 24': process.execPath,
}
const hasOldNode = requires('Node.js 20', NODES['Node.js 20'] !== undefined)
/** With the old Node.js, npm has more to do: it must build with the one that it installs. */
const INSTALLING_NODE = NODES['Node.js 20'] ?? NODES['Node.js 24']

function majorOf(node: string): number {
  return Number.parseInt(execFileSync(node, ['-p', 'process.versions.node'], { encoding: 'utf8' }), 10)
}

/** The environment of someone who has this Node.js on the PATH. */
async function environmentWith(node: string): Promise<NodeJS.ProcessEnv> {
  const bin = await mkdtemp(join(folder, 'bin-'))
  await symlink(node, join(bin, 'node'))
  // Without the folders that `npm test` puts before it.
  const path = (process.env.PATH ?? '').split(delimiter).filter((place) => !place.includes('node_modules'))
  return { ...process.env, PATH: [bin, ...path].join(delimiter), npm_config_loglevel: 'error' }
}

const SOURCES = [
  { source: 'the packed file', prepare: packFile },
  // Installing from git also installs all build tools, which takes minutes, so only `npm run test:large` does it.
  ...(process.env.HEAVY === undefined ? [] : [{ source: 'the git URL', prepare: async () => `git+file://${clone}` }]),
]

describe.each(SOURCES)('$source', ({ source, prepare }) => {
  let command: string

  beforeAll(async () => {
    const [place, env] = [join(folder, source), await environmentWith(INSTALLING_NODE)]
    await mkdir(place)
    await run('npm', ['install', '--no-audit', '--no-fund', await prepare(env)], { cwd: place, env })
    command = join(place, 'node_modules/.bin/terramirror')
  }, 10 * MINUTE)

  test.for(Object.entries(NODES))(
    'installs a command that tells its commit, serves, and stops, with %s on the PATH',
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
        expect(await terraform.installed()).toEqual([`${HOST}/acme/widget/1.0.0/${CURRENT_PLATFORM}`])
      }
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
    await rm(join(clone, 'node_modules/.bin/node'))
    await rm(join(clone, 'dist'), { recursive: true, force: true })
    await run('npm', ['run', 'prepare'], { cwd: clone, env })
    expect((await run('node', [join(clone, 'dist/terramirror.js'), '--version'], { env })).stdout).toContain(commit)
  },
  10 * MINUTE,
)

/** `npm pack` in a clone; tells the file. */
async function packFile(env: NodeJS.ProcessEnv): Promise<string> {
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', folder], { cwd: clone, env })
  return join(folder, stdout.trim().split('\n').at(-1) ?? '')
}
