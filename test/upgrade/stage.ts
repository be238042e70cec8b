import { chmod, mkdir, rm, symlink } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { listFiles } from '../client/differential/observations.ts'
import { reachOrigin } from '../client/differential/world.ts'
import { finish, Laptop, type Run } from '../client/laptop.ts'
import { findPrograms } from '../clients.ts'
import { readToken } from '../fixtures/admin-client.ts'
import { GitStage } from '../fixtures/git-stage.ts'
import { NO_PUBLIC_ROOTS, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startProxy } from '../fixtures/proxy-fixture.ts'
import { type ReleaseSite, startReleaseSite } from '../fixtures/release-site.ts'
import { FASTER_CLIENTS } from '../programs.ts'
import { publishNet } from '../server/fleet/fleet-fixture.ts'
import { HOST as IN_HOUSE, write } from '../server/in-house/in-house-fixture.ts'
import type { Outcome } from './differences.ts'
import { listSteps, type Script } from './script.ts'

/** The programs that scripts may use, besides git and the base tools. */
export const TOOLS = ['terraform', 'tofu', 'terragrunt', 'curl']

const STEP_LIMIT_MS = 120_000
/** The mirror fetches some of this metadata in the background, so the requests depend on timing. */
const TIMING_DEPENDENT_REQUESTS = /^(?:discovery|download|sums|signature) /
const FUNCTIONS = `
umask 022
previous() { node "$PREVIOUS" "$@"; }
next() { node "$NEXT" "$@"; }
admin() { terramirror "$@" --server "$ADMIN" --ca-file "$TERRAMIRROR_CA_FILE"; }
fetch() { curl -fsS --cacert "$TERRAMIRROR_CA_FILE" "$@"; }
api() { route=$1; shift; fetch -H "Authorization: Bearer $TERRAMIRROR_ADMIN_TOKEN" "$@" "$ADMIN"admin/api/v1/"$route"; }
rows() { node -e 'for (const row of JSON.parse(fs.readFileSync(0)).items) console.log(row[process.argv[1]])' "$1"; }
commit() { git init -q; git add -A; git -c user.name=a -c user.email=a@example.test commit -qm change; }
`

/** The files of two built programs. */
export interface Builds {
  readonly previous: string
  readonly next: string
  /** The directory in which Node.js keeps their compiled code. */
  readonly compileCache: string
}

interface SharedSetup {
  readonly stage: GitStage
  readonly site: ReleaseSite
  readonly builds: Builds
}

/** Runs a script with each build. Both runs have the same origins and the same path, and share nothing else. */
export async function runWithBoth(script: Script, builds: Builds): Promise<[Outcome, Outcome]> {
  await using stage = await GitStage.open()
  await using site = await startReleaseSite()
  for (const version of ['1.0.0', '1.1.0']) await stage.origin.publish({ provider: 'acme/widget', version })
  publishNet(stage.origin, '1.0.0')
  await stage.publish('net')
  await site.publish('terraform', '1.9.8')
  const setup = { stage, site, builds }
  return [await runScript(script, builds.previous, setup), await runScript(script, builds.next, setup)]
}

async function runScript(script: Script, program: string, setup: SharedSetup): Promise<Outcome> {
  const { origin, directory } = setup.stage
  await using proxy = await startProxy(origin.port)
  await using laptop = await Laptop.create()
  await reachOrigin(laptop, origin, proxy)
  await installTools(laptop, program, setup)
  const server = script.keepsMirror ? setup.builds.previous : program
  await using _mirror = script.mirror && (await startTeamMirror(laptop, server, script.mirror, setup))
  const cwd = join(directory.path, 'src', 'my checkout')
  await rm(cwd, { recursive: true, force: true })
  await write(cwd, script.files ?? {})
  // A script changes this repository, so each run needs its own.
  if (script.steps.includes('$BUSY')) laptop.env.BUSY = (await setup.stage.publish('busy')).path
  origin.reset()

  const run = (command: string) => runStep(laptop, `${FUNCTIONS}set -a\n${script.env ?? ''}\n${command}`, cwd)
  const steps = []
  for (const command of listSteps(script)) steps.push({ command, ...(await run(command)) })
  if (!script.mirror || script.steps.includes('--local')) await run('terramirror local stop')
  const requests = [
    ...Object.entries(origin.counts)
      .filter(([key]) => !TIMING_DEPENDENT_REQUESTS.test(key))
      .map(([key, count]) => [key, /^archive |\.zip$/.test(key) ? `${count} downloads` : 'requested']),
    ...setup.site.requests.splice(0).map((path) => [path, 'requested']),
    ...proxy.requests.map((request) => [request, 'bypasses the mirror']),
  ]
  return { steps, files: await listFiles(cwd), requests: Object.fromEntries(requests) }
}

async function installTools(laptop: Laptop, program: string, { stage, site, builds }: SharedSetup): Promise<void> {
  const bin = join(laptop.home, 'bin')
  await laptop.configureBuiltIn(stage.origin)
  await laptop.write({ terramirror: '#!/bin/sh\nexec node "$PROGRAM" "$@"\n' }, bin)
  await chmod(join(bin, 'terramirror'), 0o755)
  await symlink(process.execPath, join(bin, 'node'))
  for (const name of TOOLS) for (const file of findPrograms(name).slice(0, 1)) await symlink(file, join(bin, name))
  const PATH = bin + delimiter + laptop.env.PATH
  Object.assign(laptop.env, site.env, {
    PATH,
    PROGRAM: program,
    PREVIOUS: builds.previous,
    NEXT: builds.next,
    ...FASTER_CLIENTS,
    no_proxy: 'localhost',
    NODE_COMPILE_CACHE: builds.compileCache,
    NODE_OPTIONS: NO_PUBLIC_ROOTS.NODE_OPTIONS,
  })
}

async function startTeamMirror(laptop: Laptop, program: string, config: object, { stage, site }: SharedSetup) {
  const filesystem = join(laptop.home, 'in-house')
  await mkdir(filesystem)
  const programs = 'programs' in config ? site.programs : undefined
  const options = stage.options({ origins: { [IN_HOUSE]: { filesystem } }, ...config, programs })
  const env = { ...NO_PUBLIC_ROOTS, NODE_COMPILE_CACHE: laptop.env.NODE_COMPILE_CACHE }
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  const mirror = await spawnMirror({ ...options, program: ['env', ...variables, process.execPath, program] })
  await laptop.useMirror(mirror)
  Object.assign(laptop.env, {
    ADMIN: mirror.adminUrl,
    TERRAMIRROR_ADMIN_TOKEN: await readToken(mirror),
    CONFIG: join(mirror.directory, 'config.yaml'),
  })
  return mirror
}

async function runStep(laptop: Laptop, text: string, cwd: string): Promise<Run> {
  const child = laptop.start(['sh', '-euc', text], { cwd, detached: true })
  using _limit = setTimeout(() => child.pid && process.kill(-child.pid, 'SIGKILL'), STEP_LIMIT_MS)
  return await finish(child)
}
