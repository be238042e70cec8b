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

/** A Node.js that somebody has on the PATH. */
interface Installed {
  readonly name: string
  readonly program: string | undefined
}

const NODES: readonly Installed[] = [
  { name: 'Node.js 20', program: findPrograms('node').find((program) => majorOf(program) === 20) },
  { name: 'Node.js 24', program: process.execPath },
]

function majorOf(node: string): number {
  return Number.parseInt(execFileSync(node, ['-p', 'process.versions.node'], { encoding: 'utf8' }), 10)
}

describe.each(NODES)('with $name on the PATH', ({ name, program }) => {
  let env: NodeJS.ProcessEnv

  beforeAll(async () => {
    const bin = join(folder, `bin-${name}`)
    await mkdir(bin)
    await symlink(program ?? '', join(bin, 'node'))
    // Without the folders that `npm test` puts before it.
    const path = (process.env.PATH ?? '').split(delimiter).filter((place) => !place.includes('node_modules'))
    env = { ...process.env, PATH: [bin, ...path].join(delimiter), npm_config_loglevel: 'error' }
  })

  requires(name, program !== undefined)
  const sources = { 'the packed file': packFile, 'the git URL': async () => `git+file://${clone}` }
  // Installing from git also installs all build tools, which takes minutes, so only `npm run test:large` does it.
  const isTried = (source: string): boolean => process.env.HEAVY !== undefined || source === 'the packed file'
  test.runIf(program !== undefined).each(Object.entries(sources).filter(([source]) => isTried(source)))(
    '%s installs a command that tells its commit, serves, and stops',
    async (source, prepare) => {
      const place = join(folder, `${source} ${name}`)
      await mkdir(place)
      await run('npm', ['install', '--no-audit', '--no-fund', await prepare(env)], { cwd: place, env })
      const command = join(place, 'node_modules/.bin/terramirror')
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
      await rm(place, { recursive: true })
    },
    10 * MINUTE,
  )

  test.runIf(program !== undefined && name === 'Node.js 20')(
    'a clone builds, although npm 10 removes the link to the Node.js that it installed',
    async () => {
      await rm(join(clone, 'node_modules/.bin/node'))
      await rm(join(clone, 'dist'), { recursive: true, force: true })
      await run('npm', ['run', 'prepare'], { cwd: clone, env })
      expect((await run('node', [join(clone, 'dist/terramirror.js'), '--version'], { env })).stdout).toContain(commit)
    },
    10 * MINUTE,
  )
})

/** `npm pack` in a clone; tells the file. */
async function packFile(env: NodeJS.ProcessEnv): Promise<string> {
  const { stdout } = await run('npm', ['pack', '--silent', '--pack-destination', folder], { cwd: clone, env })
  return join(folder, stdout.trim().split('\n').at(-1) ?? '')
}
