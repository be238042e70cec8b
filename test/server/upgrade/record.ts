import { execFile, execFileSync } from 'node:child_process'
import { mkdir, mkdtempDisposable, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { readAdminToken, requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed, getGitItemName } from '../../fixtures/git-testbed.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { formatModuleCalls } from '../../fixtures/module-client.ts'
import { BASE_ENV } from '../../programs.ts'
import { buildRelease } from '../../upgrade/build-release.ts'
import { LINUX_PLATFORM, publishNetModule, TestFleet, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { startS3Server, TEST_AWS_ENV } from '../fleet/s3-server.ts'
import { buildReleaseFiles, IN_HOUSE_MODULE, IN_HOUSE_PROVIDER, writeFileTree } from '../in-house/in-house-fixture.ts'
import {
  IN_HOUSE_ORIGINS,
  type Irreplaceable,
  PUBLIC_MODULE,
  PUBLIC_PROVIDER,
  RECORDED_EXPORTS,
  RECORDED_GIT_FILE_CONTENT,
  RECORDED_RELEASES_DIRECTORY,
  type RecordedMirrorRelease,
  snapshotInHouseContent,
  snapshotPinSets,
  snapshotServedContent,
} from './recording.ts'

/* `npm run record-release -- TAG`: builds that release, lets it fill a data directory and a bucket, and saves both. */

const [release, ...rest] = process.argv.slice(2)
if (release === undefined || !/^\w[\w.-]*$/.test(release) || rest.length > 0) {
  console.error('Usage: npm run record-release -- TAG_OR_COMMIT')
  process.exit(2)
}

await using scratch = await mkdtempDisposable(join(tmpdir(), 'record-release-'))
const saved = join(scratch.path, 'saved')
const built = buildRelease(release, join(scratch.path, 'source'))
const variables = Object.entries(TEST_AWS_ENV).map(([name, value]) => `${name}=${value}`)
const program = ['env', ...variables, process.execPath, built] as const

await using testbed = await GitTestbed.open()
await testbed.origin.publish({ provider: WIDGET_PROVIDER, version: '1.0.0', platforms: [LINUX_PLATFORM] })
publishNetModule(testbed.origin, '1.0.0')
await testbed.publish('net', { 'main.tf': RECORDED_GIT_FILE_CONTENT })
// On loopback, private items need no `auth`. Without TLS, there is no CA key to save.
const options = testbed.options({ listen: { host: '127.0.0.1', port: 0, tls: 'off' }, origins: IN_HOUSE_ORIGINS })

const inputs = {
  provider: await writeFileTree(testbed.newPath(), await buildReleaseFiles('1.0.0', { platforms: [LINUX_PLATFORM] })),
  module: await writeFileTree(testbed.newPath(), { 'main.tf': 'output "a" {\n  value = 1\n}\n' }),
  root: await writeFileTree(testbed.newPath(), {
    'main.tf': formatModuleCalls({
      public: { source: PUBLIC_MODULE, version: '1.0.0' },
      inHouse: { source: IN_HOUSE_MODULE, version: '1.0.0' },
      git: { source: `${getGitItemName('net')}.git?ref=v1.0.0` },
    }),
  }),
}

const data = await recordDataDirectory()
const bucket = await recordBucket()
const recording: RecordedMirrorRelease = {
  hasGit: true,
  data: data.served,
  bucket: bucket.served,
  irreplaceable: { data: data.irreplaceable, bucket: bucket.irreplaceable, audit: data.audit },
}
// The reserve is 256 KB of random bytes, and a token does not belong in a repository. A start creates both again.
// The key that signed the in-house provider stays. The mirror generated it for this recording.
const packing = [
  '--exclude=./data/reserve',
  '--exclude=./data/state/admin-token',
  '--owner=0',
  '--group=0',
  '--sort=name',
]
const contents = ['bucket', 'data', 'in-house', ...Object.values(RECORDED_EXPORTS)].map((name) => `./${name}`)
run('tar', [...packing, '-czf', join(RECORDED_RELEASES_DIRECTORY, `${release}.tar.gz`), ...contents], saved)
await writeFile(join(RECORDED_RELEASES_DIRECTORY, `${release}.json`), `${JSON.stringify(recording, null, 2)}\n`)
run('biome', ['format', '--write', join(RECORDED_RELEASES_DIRECTORY, `${release}.json`)])
console.log(`Recorded ${release} in ${RECORDED_RELEASES_DIRECTORY}. Commit both files.`)

async function recordDataDirectory() {
  await mkdir(join(saved, 'in-house'), { recursive: true })
  await using mirror = await spawnMirror({ ...options, program, directory: saved })
  const full = join(saved, RECORDED_EXPORTS.full)
  await addProviders(mirror)
  await runReleasedCommand(mirror, 'export', full, '--strict')
  await addModules(mirror)
  await runReleasedCommand(mirror, 'export', join(saved, RECORDED_EXPORTS.incremental), '--after', full, '--strict')
  const audit = (await requestAdmin(mirror, '/audit')).json.items.toReversed()
  return { ...(await snapshotAndStop(mirror)), audit }
}

async function recordBucket() {
  await using s3 = await startS3Server('memory')
  await using fleet = await TestFleet.open(s3)
  const directory = testbed.newPath()
  await mkdir(join(directory, 'in-house'), { recursive: true })
  const replica = await fleet.spawn({ ...options, program, directory })
  await addProviders(replica)
  await addModules(replica)
  const snapshot = await snapshotAndStop(replica)
  for (const name of await fleet.objects()) {
    const file = join(saved, 'bucket', name)
    await mkdir(dirname(file), { recursive: true })
    await fleet.bucket.download(name, ({ bytes }) => writeFile(file, bytes))
  }
  return snapshot
}

async function addProviders(mirror: SpawnedMirror): Promise<void> {
  await runReleasedCommand(mirror, 'publish', inputs.provider, IN_HOUSE_PROVIDER)
  await runReleasedCommand(mirror, 'warm', PUBLIC_PROVIDER, IN_HOUSE_PROVIDER, '--platform', LINUX_PLATFORM, '--strict')
  await runReleasedCommand(mirror, 'pin', 'set', 'base', PUBLIC_PROVIDER)
}

/** A pin set that a warm wrote also has the commits of git refs. */
async function addModules(mirror: SpawnedMirror): Promise<void> {
  await runReleasedCommand(mirror, 'publish', inputs.module, IN_HOUSE_MODULE, '1.0.0')
  await runReleasedCommand(mirror, 'warm', inputs.root, '--pin', 'infra', '--strict')
}

async function snapshotAndStop(mirror: SpawnedMirror) {
  await testbed.clone(mirror, 'net', 'v1.0.0')
  const served = await snapshotServedContent(mirror)
  const irreplaceable: Irreplaceable = {
    inHouse: await snapshotInHouseContent(mirror),
    pinSets: await snapshotPinSets(mirror),
  }
  if ((await mirror.stopWith('SIGTERM')) !== 0) throw new Error(`the mirror did not stop cleanly: ${mirror.logText}`)
  return { served, irreplaceable }
}

/** Asynchronous, because the origin and the bucket run in this process. */
async function runReleasedCommand(mirror: SpawnedMirror, ...args: string[]): Promise<void> {
  const env = { ...BASE_ENV, HOME: scratch.path, TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(mirror) }
  await promisify(execFile)(process.execPath, [built, ...args, '--server', mirror.adminUrl], { env, cwd: scratch.path })
}

function run(command: string, args: readonly string[], cwd = process.cwd()): void {
  execFileSync(command, args, { cwd, stdio: 'inherit' })
}
