import { execFileSync } from 'node:child_process'
import { mkdir, mkdtempDisposable, readFile, rename, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { askAdmin } from '../../fixtures/admin-client.ts'
import { GitStage } from '../../fixtures/git-stage.ts'
import { type SpawnedMirror, spawnMirror } from '../../fixtures/mirror-fixture.ts'
import { HOST } from '../../fixtures/mirror-workspace.ts'
import { buildRelease } from '../../upgrade/build-release.ts'
import { LINUX, publishNet, TestFleet, WIDGET } from '../fleet/fleet-fixture.ts'
import { S3_ENV, startS3 } from '../fleet/s3-server.ts'
import { RELEASES, type Recording, readServed, TAGGED_TEXT } from './recording.ts'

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

const variables = Object.entries(S3_ENV).map(([name, value]) => `${name}=${value}`)
const program = ['env', ...variables, process.execPath, buildRelease(release, source)] as const
const settings = await readFile(join(source, 'docs/configuration.md'), 'utf8')
const hasGit = settings.includes('`git.HOST.include`')

await using stage = await GitStage.open()
await stage.origin.publish({ provider: WIDGET, version: '1.0.0', platforms: [LINUX] })
publishNet(stage.origin, '1.0.0')
await stage.publish('net', { 'main.tf': TAGGED_TEXT })
// Without TLS, so that no private key is saved.
const options = stage.options({ listen: { port: 0, tls: 'off' }, ...(hasGit ? {} : { git: undefined }) })

const recording: Recording = {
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
run('tar', [...packing, '-czf', join(RELEASES, `${release}.tar.gz`), '.'], saved)
await writeFile(join(RELEASES, `${release}.json`), `${JSON.stringify(recording, null, 2)}\n`)
run('biome', ['format', '--write', join(RELEASES, `${release}.json`)])
console.log(`Recorded ${release} in ${RELEASES}. Commit both files.`)

async function recordDataDirectory(): Promise<Recording['data']> {
  await using mirror = await spawnMirror({ ...options, program })
  const served = await fillAndStop(mirror)
  await rename(mirror.dataDir, join(saved, 'data'))
  return served
}

async function recordBucket(): Promise<Recording['data']> {
  await using s3 = await startS3('memory')
  await using fleet = await TestFleet.open(s3)
  const served = await fillAndStop(await fleet.spawn({ ...options, program }))
  for (const name of await fleet.objects()) {
    const file = join(saved, 'bucket', name)
    await mkdir(dirname(file), { recursive: true })
    await fleet.bucket.download(name, ({ bytes }) => writeFile(file, bytes))
  }
  return served
}

async function fillAndStop(mirror: SpawnedMirror): Promise<Recording['data']> {
  await readServed(mirror)
  if (hasGit) await stage.clone(mirror, 'net', 'v1.0.0')
  const pinned = await askAdmin(mirror, '/pins/base', { method: 'PUT', body: { items: [`${HOST}/${WIDGET}`] } })
  if (pinned.status >= 300) throw new Error(`could not pin the provider: ${pinned.text}`)
  const served = await readServed(mirror)
  if ((await mirror.stopWith('SIGTERM')) !== 0) throw new Error(`the mirror did not stop cleanly: ${mirror.logText}`)
  return served
}

function run(command: string, args: readonly string[], cwd = process.cwd()): void {
  execFileSync(command, args, { cwd, stdio: 'inherit' })
}
