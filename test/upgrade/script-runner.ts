import { chmod, mkdir, rm, symlink } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { allowDirectOriginAccess } from '../client/differential/exec-comparison.ts'
import { snapshotDirectory } from '../client/differential/observations.ts'
import { type LaptopRunResult, TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { findPrograms } from '../clients.ts'
import { readAdminToken } from '../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName } from '../fixtures/git-testbed.ts'
import { NO_PUBLIC_ROOTS_ENV, spawnMirror } from '../fixtures/mirror-fixture.ts'
import { startForwardProxy } from '../fixtures/proxy-fixture.ts'
import { startReleaseSite, type TestReleaseSite } from '../fixtures/release-site.ts'
import { FASTER_CLIENTS } from '../programs.ts'
import { publishNetModule } from '../server/fleet/fleet-fixture.ts'
import { IN_HOUSE_HOST, writeFileTree } from '../server/in-house/in-house-fixture.ts'
import type { ScriptRunResult } from './differences.ts'
import { listScriptSteps, type UpgradeTestScript } from './script.ts'
import {
  APP_MODULE_ADDRESS,
  GIT_HOST_TOKEN,
  PRIVATE_MODULE_ADDRESS,
  REGISTRY_MODULE_HCL,
  REQUIRED_PROVIDER_HCL,
} from './scripts/checkouts.ts'

/** The programs that scripts may use, besides git and the base tools. */
export const SCRIPT_EXTERNAL_TOOLS = ['terraform', 'tofu', 'terragrunt', 'curl']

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
export interface BuildsToCompare {
  readonly previous: string
  readonly next: string
  /** The directory in which Node.js keeps their compiled code. */
  readonly compileCache: string
}

interface SharedSetup {
  readonly stage: GitTestbed
  readonly site: TestReleaseSite
  readonly builds: BuildsToCompare
}

/** The builds that one run uses. */
interface Programs {
  readonly commands: string
  readonly mirror: string
}

export interface ScriptRuns {
  readonly before: ScriptRunResult
  /** The runs to compare with it, by what was upgraded. */
  readonly after: ReadonlyMap<string, ScriptRunResult>
}

/** Runs a script with each build. All runs have the same origins and the same path, and share nothing else. */
export async function runScriptWithBothBuilds(script: UpgradeTestScript, builds: BuildsToCompare): Promise<ScriptRuns> {
  await using stage = await GitTestbed.open()
  await using site = await startReleaseSite()
  for (const version of ['1.0.0', '1.1.0']) await stage.origin.publish({ provider: 'acme/widget', version })
  if (script.steps.includes('addIfMissing'))
    await stage.origin.publish({ provider: 'acme/unsigned', version: '1.0.0', key: null })
  if (script.steps.includes('acme/lacking')) await publishWithoutSignatureFile(stage)
  publishNetModule(stage.origin, '1.0.0')
  await stage.publish('net')
  if (script.steps.includes(APP_MODULE_ADDRESS)) await publishAppModule(stage)
  if (script.steps.includes(PRIVATE_MODULE_ADDRESS)) await publishPrivateModule(stage)
  await site.publish('terraform', '1.9.8')
  const setup = { stage, site, builds }
  const { previous, next } = builds
  const before = await runScript(script, { commands: previous, mirror: previous }, setup)
  const after = new Map([['everything', await runScript(script, { commands: next, mirror: next }, setup)]])
  if (script.mixesVersions) {
    after.set('only the commands', await runScript(script, { commands: next, mirror: previous }, setup))
    after.set('only the mirror', await runScript(script, { commands: previous, mirror: next }, setup))
  }
  return { before, after }
}

async function publishWithoutSignatureFile({ origin }: GitTestbed): Promise<void> {
  await origin.publish({
    provider: 'acme/lacking',
    version: '1.0.0',
    key: null,
    document: (metadata) => ({ ...metadata, shasums_signature_url: '/nowhere.sig' }),
  })
}

async function publishAppModule(stage: GitTestbed): Promise<void> {
  await stage.publish('app', { 'main.tf': REQUIRED_PROVIDER_HCL + REGISTRY_MODULE_HCL })
  const location = `${getGitItemName('app')}.git?ref=v1.0.0`
  for (const version of ['1.0.0', '1.1.0']) stage.origin.publishModule({ module: 'acme/app/aws', version, location })
}

async function publishPrivateModule(stage: GitTestbed): Promise<void> {
  const { path } = await stage.publish('private')
  stage.origin.serveGit('acme/private', { path, login: `x-access-token:${GIT_HOST_TOKEN}` })
  const location = `${getGitItemName('private')}.git?ref=v1.0.0`
  stage.origin.publishModule({ module: 'acme/private/aws', version: '1.0.0', location })
}

async function runScript(script: UpgradeTestScript, programs: Programs, setup: SharedSetup): Promise<ScriptRunResult> {
  const { origin, directory } = setup.stage
  await using proxy = await startForwardProxy(origin.port)
  await using laptop = await TestLaptop.create()
  await allowDirectOriginAccess(laptop, origin, proxy)
  await installTools(laptop, programs.commands, setup)
  await using _mirror = script.mirror && (await startTeamMirror(laptop, programs.mirror, script, setup))
  const cwd = join(directory.path, 'src', 'my checkout')
  await rm(cwd, { recursive: true, force: true })
  await writeFileTree(cwd, script.files ?? {})
  // A script changes this repository, so each run needs its own.
  if (script.steps.includes('$BUSY')) laptop.env.BUSY = (await setup.stage.publish('busy')).path
  origin.reset()

  const run = (command: string) => runStep(laptop, `${FUNCTIONS}set -a\n${script.env ?? ''}\n${command}`, cwd)
  const steps = []
  for (const command of listScriptSteps(script)) steps.push({ command, ...(await run(command)) })
  if (!script.mirror || script.steps.includes('--local')) await run('terramirror local stop')
  const requests = [
    ...Object.entries(origin.counts)
      .filter(([key]) => !TIMING_DEPENDENT_REQUESTS.test(key))
      .map(([key, count]) => [key, /^archive |\.zip$/.test(key) ? `${count} downloads` : 'requested']),
    ...setup.site.requests.splice(0).map((path) => [path, 'requested']),
    ...proxy.requests.map((request) => [request, 'bypasses the mirror']),
  ]
  return { steps, files: await snapshotDirectory(cwd), requests: Object.fromEntries(requests) }
}

async function installTools(laptop: TestLaptop, program: string, { stage, site, builds }: SharedSetup): Promise<void> {
  const bin = join(laptop.home, 'bin')
  await laptop.configureBuiltIn(stage.origin)
  await laptop.write({ terramirror: '#!/bin/sh\nexec node "$PROGRAM" "$@"\n' }, bin)
  await chmod(join(bin, 'terramirror'), 0o755)
  await symlink(process.execPath, join(bin, 'node'))
  for (const name of SCRIPT_EXTERNAL_TOOLS)
    for (const file of findPrograms(name).slice(0, 1)) await symlink(file, join(bin, name))
  const PATH = bin + delimiter + laptop.env.PATH
  Object.assign(laptop.env, site.env, {
    PATH,
    PROGRAM: program,
    PREVIOUS: builds.previous,
    NEXT: builds.next,
    ...FASTER_CLIENTS,
    no_proxy: 'localhost',
    NODE_COMPILE_CACHE: builds.compileCache,
    NODE_OPTIONS: NO_PUBLIC_ROOTS_ENV.NODE_OPTIONS,
  })
}

async function startTeamMirror(
  laptop: TestLaptop,
  program: string,
  script: UpgradeTestScript,
  { stage, site }: SharedSetup,
) {
  const { mirror: config = {}, mirrorFiles = {} } = script
  const directory = join(laptop.home, 'team-mirror')
  await writeFileTree(directory, mirrorFiles)
  const filesystem = join(laptop.home, 'in-house')
  await mkdir(filesystem)
  const programs = 'programs' in config ? site.programs : undefined
  const options = stage.options({ origins: { [IN_HOUSE_HOST]: { filesystem } }, ...config, programs })
  const env = { ...NO_PUBLIC_ROOTS_ENV, NODE_COMPILE_CACHE: laptop.env.NODE_COMPILE_CACHE }
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  const mirror = await spawnMirror({ ...options, directory, program: ['env', ...variables, process.execPath, program] })
  await laptop.useMirror(mirror)
  Object.assign(laptop.env, {
    ADMIN: mirror.adminUrl,
    TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror),
    CONFIG: join(mirror.directory, 'config.yaml'),
  })
  return mirror
}

async function runStep(laptop: TestLaptop, text: string, cwd: string): Promise<LaptopRunResult> {
  const child = laptop.start(['sh', '-euc', text], { cwd, detached: true })
  using _limit = setTimeout(() => child.pid && process.kill(-child.pid, 'SIGKILL'), STEP_LIMIT_MS)
  return await waitForProcessResult(child)
}
