import { execFileSync } from 'node:child_process'
import { mkdir, mkdtempDisposable, readFile, rename, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { requestAdmin } from '../../fixtures/admin-client.ts'
import { GitTestbed } from '../../fixtures/git-testbed.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { buildRelease } from '../../upgrade/build-release.ts'
import { LINUX_PLATFORM, publishNetModule, TestFleet, WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'
import { startS3Server, TEST_AWS_ENV } from '../fleet/s3-server.ts'
import {
  RECORDED_GIT_FILE_CONTENT,
  RECORDED_RELEASES_DIRECTORY,
  type RecordedMirrorRelease,
  snapshotServedContent,
} from './recording.ts'

/* `npm run record-release -- TAG`: builds that release, lets it fill a data directory and a bucket, and saves both. */

const [release, ...rest] = process.argv.slice(2)
if (release === undefined || !/^\w[\w.-]*$/.test(release) || rest.length > 0) {
  console.error('Usage: npm run record-release -- TAG_OR_COMMIT')
  process.exit(2)
}

await using scratch = await mkdtempDisposable(join(tmpdir(), 'record-release-'))
const source = join(scratch.path, 'source')
const saved = join(scratch.path, 'saved')
await mkdir(saved)

const variables = Object.entries(TEST_AWS_ENV).map(([name, value]) => `${name}=${value}`)
const program = ['env', ...variables, process.execPath, buildRelease(release, source)] as const
const settings = await readFile(join(source, 'docs/configuration.md'), 'utf8')
const hasGit = settings.includes('`git.HOST.include`')

await using testbed = await GitTestbed.open()
await testbed.origin.publish({ provider: WIDGET_PROVIDER, version: '1.0.0', platforms: [LINUX_PLATFORM] })
publishNetModule(testbed.origin, '1.0.0')
await testbed.publish('net', { 'main.tf': RECORDED_GIT_FILE_CONTENT })
// Without TLS, so that no private key is saved.
const options = testbed.options({ listen: { port: 0, tls: 'off' }, ...(hasGit ? {} : { git: undefined }) })

const recording: RecordedMirrorRelease = {
  hasGit,
  data: await recordDataDirectory(),
  ...(settings.includes('`shared.bucket`') ? { bucket: await recordBucket() } : {}),
}
// The reserve is 256 KB of random bytes, and a token does not belong in a repository. A start creates both again.
const packing = [
  '--exclude=./data/reserve',
  '--exclude=./data/state/admin-token',
  '--owner=0',
  '--group=0',
  '--sort=name',
]
run('tar', [...packing, '-czf', join(RECORDED_RELEASES_DIRECTORY, `${release}.tar.gz`), '.'], saved)
await writeFile(join(RECORDED_RELEASES_DIRECTORY, `${release}.json`), `${JSON.stringify(recording, null, 2)}\n`)
run('biome', ['format', '--write', join(RECORDED_RELEASES_DIRECTORY, `${release}.json`)])
console.log(`Recorded ${release} in ${RECORDED_RELEASES_DIRECTORY}. Commit both files.`)

async function recordDataDirectory(): Promise<RecordedMirrorRelease['data']> {
  await using mirror = await spawnMirror({ ...options, program })
  const served = await fillAndStop(mirror)
  await rename(mirror.dataDir, join(saved, 'data'))
  return served
}

async function recordBucket(): Promise<RecordedMirrorRelease['data']> {
  await using s3 = await startS3Server('memory')
  await using fleet = await TestFleet.open(s3)
  const served = await fillAndStop(await fleet.spawn({ ...options, program }))
  for (const name of await fleet.objects()) {
    const file = join(saved, 'bucket', name)
    await mkdir(dirname(file), { recursive: true })
    await fleet.bucket.download(name, ({ bytes }) => writeFile(file, bytes))
  }
  return served
}

async function fillAndStop(mirror: SpawnedMirror): Promise<RecordedMirrorRelease['data']> {
  await snapshotServedContent(mirror)
  if (hasGit) await testbed.clone(mirror, 'net', 'v1.0.0')
  const pinned = await requestAdmin(mirror, '/pins/base', {
    method: 'PUT',
    body: { items: [`${REGISTRY_HOST}/${WIDGET_PROVIDER}`] },
  })
  if (pinned.status >= 300) throw new Error(`could not pin the provider: ${pinned.text}`)
  const served = await snapshotServedContent(mirror)
  if ((await mirror.stopWith('SIGTERM')) !== 0) throw new Error(`the mirror did not stop cleanly: ${mirror.logText}`)
  return served
}

function run(command: string, args: readonly string[], cwd = process.cwd()): void {
  execFileSync(command, args, { cwd, stdio: 'inherit' })
}
