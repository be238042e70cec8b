import { execFileSync } from 'node:child_process'
import { readFileSync, renameSync } from 'node:fs'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { findBuildTime } from './archive.ts'
import { PROJECT_ROOT } from './bundle.ts'
import { computeDirectoryChecksums, PACKAGE_ARCHITECTURES, writeOfflinePackage } from './package.ts'
import { copyShippedFiles } from './shipped-files.ts'

const USAGE = 'usage: npm run release:build -- TAG [--no-image]'
const CHART = 'deploy/helm/terramirror/'
export const RELEASE_OUTPUT_DIRECTORY = join(PROJECT_ROOT, 'build/release')

/**
 * The release notes: the section of the changelog for this version.
 * @throws Error if the tag does not name the version, or the changelog has no such section
 */
export function extractReleaseNotes(
  tag: string,
  { version, changelog }: { version: string; changelog: string },
): string {
  if (tag !== `v${version}`) throw new Error(`the tag is ${tag}, but package.json has the version ${version}`)
  const section = changelog.split(/^## /m).find((text) => text.split(/\s/, 1)[0] === version)
  if (section === undefined) throw new Error(`CHANGELOG.md has no heading "## ${version}" for the release notes`)
  return section.replace(/.*\n+/, '')
}

/** Writes all files of a release and their `SHA256SUMS` into `build/release`, and its notes beside that directory. */
async function writeRelease(tag: string, { hasImage }: { hasImage: boolean }): Promise<void> {
  const { version } = JSON.parse(await readFile(join(PROJECT_ROOT, 'package.json'), 'utf8')) as { version: string }
  const notes = extractReleaseNotes(tag, {
    version,
    changelog: await readFile(join(PROJECT_ROOT, 'CHANGELOG.md'), 'utf8'),
  })
  if (run('git', ['status', '--porcelain']) !== '') throw new Error('some changes are not committed; see "git status"')
  await rm(RELEASE_OUTPUT_DIRECTORY, { recursive: true, force: true })
  await mkdir(RELEASE_OUTPUT_DIRECTORY, { recursive: true })
  await writeFile(`${RELEASE_OUTPUT_DIRECTORY}-notes.md`, notes)

  const time = await findBuildTime(process.env)
  for (const architecture of PACKAGE_ARCHITECTURES) {
    const file = await writeOfflinePackage({ architecture, directory: RELEASE_OUTPUT_DIRECTORY, time })
    const sbom = run('tar', ['-xOzf', file, `terramirror-${version}-linux-${architecture}/sbom.cdx.json`])
    await writeFile(file.replace(/\.tar\.gz$/, '.cdx.json'), `${sbom}\n`)
  }
  run('npm', ['pack', '--silent', '--pack-destination', RELEASE_OUTPUT_DIRECTORY])
  await writeChart(version)
  if (hasImage) writeImage(version)
  const sums = await computeDirectoryChecksums(RELEASE_OUTPUT_DIRECTORY)
  await writeFile(join(RELEASE_OUTPUT_DIRECTORY, 'SHA256SUMS'), sums)
  process.stdout.write(sums)
}

/** Renames the packaged chart, because Helm gives it the same name as the npm tarball. */
async function writeChart(version: string): Promise<void> {
  const destination = join(RELEASE_OUTPUT_DIRECTORY, 'chart')
  // Helm packs a whole directory, including the files that git ignores.
  await copyShippedFiles(PROJECT_ROOT, destination, CHART)
  run('helm', ['package', join(destination, CHART), '--destination', destination])
  renameSync(
    join(destination, `terramirror-${version}.tgz`),
    join(RELEASE_OUTPUT_DIRECTORY, `terramirror-${version}-chart.tgz`),
  )
  await rm(destination, { recursive: true })
}

/**
 * The Dockerfile, with a build stage that runs natively for every target, because npm can crash under QEMU. The file
 * itself cannot say so: Docker's legacy builder and buildah 1.28 have no `BUILDPLATFORM`.
 */
export function readReleaseDockerfile(): string {
  const dockerfile = readFileSync(join(PROJECT_ROOT, 'Dockerfile'), 'utf8')
  return dockerfile.replace(/^FROM (?=\S+ AS build$)/m, 'FROM --platform=$BUILDPLATFORM ')
}

/** An OCI archive for both CPU types. BuildKit adds an SBOM for each, and provenance that names the base's digest. */
function writeImage(version: string): void {
  const args = [
    ...['buildx', 'build', '--pull', '--platform=linux/amd64,linux/arm64', '--sbom=true', '--provenance=mode=max'],
    ...[`--build-arg=VERSION=${version}`, `--build-arg=REVISION=${run('git', ['rev-parse', 'HEAD'])}`],
    ...[
      `--tag=terramirror:${version}`,
      `--output=type=oci,dest=${join(RELEASE_OUTPUT_DIRECTORY, `terramirror-${version}-image.tar`)}`,
      '--file=-',
      '.',
    ],
  ]
  run('docker', args, readReleaseDockerfile())
}

function run(program: string, args: readonly string[], input?: string): string {
  return execFileSync(program, args, {
    cwd: PROJECT_ROOT,
    encoding: 'utf8',
    input,
    stdio: [input === undefined ? 'ignore' : 'pipe', 'pipe', 'inherit'],
  }).trim()
}

async function main(): Promise<void> {
  const { values, positionals } = parseArgs({ options: { 'no-image': { type: 'boolean' } }, allowPositionals: true })
  const [tag, ...others] = positionals
  if (tag === undefined || others.length > 0) throw new Error(USAGE)
  await writeRelease(tag, { hasImage: !values['no-image'] })
}

if (import.meta.main) {
  await main().catch((error: Error) => {
    process.stderr.write(`Cannot build the release: ${error.message}\n`)
    process.exitCode = 1
  })
}
