import { describe, expect, test } from 'vitest'
import { scanDirectoryForWarm } from '../../../../src/operator/warm/configuration-directory.ts'
import { SentFiles } from '../../../../src/server/operations/warm/sent-files.ts'
import { expandInterpolationMarkers, type HclFilesByPath } from '../../../terraform/hcl/scan-fixture.ts'
import { tempDirectoryWithFiles } from '../../in-house/in-house-fixture.ts'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const HOST = 'registry.example.test'
const NET = `${HOST}/acme/net/aws`
const OUTER = `${HOST}/acme/outer/aws`
const UNKNOWN = { versions: [], gaps: [expect.stringContaining('a file that the mirror was not given')] }
const FROM_FILE = 'try(file("version.txt"), "1.0.0")'

const block = (head: string, ...lines: string[]) => `${head} {\n${lines.join('\n')}\n}\n`
const callNet = (version: string) => block('module "net"', `source = "${NET}"`, `version = ${version}`)
const callOuter = (release: string) => block('module "outer"', `source = "${OUTER}"`, `release = ${release}`)
const fetched = (...versions: string[]) => ({ versions, gaps: [] })

/** Warms a checkout as the command does. `OUTER` has the files `remote`, and calls `NET` at `var.release`. */
async function warm(files: HclFilesByPath, remote: HclFilesByPath = {}) {
  const directory = await tempDirectoryWithFiles(expandInterpolationMarkers(files))
  const sent = await scanDirectoryForWarm(directory, { recursive: true, exclude: [], environment: {} })
  const fixture = createWarmFixture()
  for (const version of ['1.0.0', '2.0.0']) fixture.modulesUpstream.publish('acme/net/aws', version, { 'main.tf': '' })
  const outer = { 'main.tf': block('variable "release"') + callNet('var.release'), ...remote }
  fixture.modulesUpstream.publish('acme/outer/aws', '1.0.0', expandInterpolationMarkers(outer))
  const { job, outcomes } = await runWarmJob(fixture, { ...sent, client: 'tofu' })
  const versions = Object.keys(outcomes).flatMap((item) => (item.startsWith(NET) ? item.slice(NET.length + 1) : []))
  const gaps = job.coverage?.notCovered.map(({ reason }) => reason).filter((reason) => !reason.startsWith('tfr://'))
  return { versions, gaps }
}

describe('a file that only a remote module needs', () => {
  const source = block('terraform', `source = "tfr://${OUTER}?version=1.0.0"`)
  const run = block('run "r"', block('variables', `release = ${FROM_FILE}`), block('module', `source = "${OUTER}"`))

  test.each<[string, HclFilesByPath]>([
    ['an argument', { 'main.tf': callOuter(FROM_FILE) }],
    ['fileexists', { 'main.tf': callOuter('fileexists("version.txt") ? "2.0.0" : "1.0.0"') }],
    ['a local module', { 'main.tf': block('module "m"', 'source = "./m"'), 'm/main.tf': callOuter(FROM_FILE) }],
    ['a test', { 'main.tf': '', 'a.tftest.hcl': run }],
    ['the inputs of a unit', { 'terragrunt.hcl': `${source}inputs = { release = ${FROM_FILE} }` }],
    [
      'a local source of a unit',
      { 'terragrunt.hcl': block('terraform', 'source = "./m"'), 'm/main.tf': callOuter(FROM_FILE) },
    ],
  ])('is unknown, and never gets its fallback: %s', async (_, files) => {
    expect(await warm({ ...files, 'version.txt': '2.0.0' })).toEqual(UNKNOWN)
  })

  test('is not taken for empty if the command only checked that it exists', async () => {
    const main = callNet('fileexists("version.txt") ? "1.0.0" : "2.0.0"') + callOuter('file("version.txt")')
    expect(await warm({ 'main.tf': main, 'version.txt': '2.0.0' })).toEqual({ ...UNKNOWN, versions: ['1.0.0'] })
  })

  test.each<[string, HclFilesByPath, string]>([
    ['exists', { 'version.txt': '2.0.0' }, '2.0.0'],
    ['is empty', { 'version.txt': '' }, '2.0.0'],
    ['is missing', {}, '1.0.0'],
  ])('is known if any root has looked for it, and it %s', async (_, files, version) => {
    const other = callNet('try(file("../version.txt"), "1.0.0")')
    expect(await warm({ ...files, 'main.tf': callOuter(FROM_FILE), 'z/main.tf': other })).toEqual(fetched(version))
  })
})

describe('a unit from another repository', () => {
  const stack = (...more: string[]) =>
    block('unit "u"', `source = "tfr://${OUTER}?version=1.0.0"`, 'path = "prod/u"', ...more)
  const fromParent = (name: string) => ({
    'terragrunt.hcl': `inputs = { release = try(file(find_in_parent_folders("${name}")), "1.0.0") }`,
  })
  const IN_CHECKOUT = 'no_dot_terragrunt_stack = true'

  test.each<[string, string, HclFilesByPath, string]>([
    ['beside its stack', '', { 'live/release.hcl': '2.0.0' }, '2.0.0'],
    ['above its stack', '', { 'release.hcl': '2.0.0' }, '2.0.0'],
    ['between it and its stack', IN_CHECKOUT, { 'live/prod/release.hcl': '2.0.0', 'release.hcl': '1.0.0' }, '2.0.0'],
    ['nowhere', '', {}, '1.0.0'],
    ['nowhere, also between it and its stack', IN_CHECKOUT, {}, '1.0.0'],
  ])('finds an .hcl file that is %s', async (_, setting, files, version) => {
    const checkout = { ...files, 'live/terragrunt.stack.hcl': stack(setting) }
    expect(await warm(checkout, fromParent('release.hcl'))).toEqual(fetched(version))
  })

  test('includes a file that has no values, which then gets its fallback', async () => {
    const root = 'inputs = { release = try(values.release, "1.0.0") }'
    const checkout = { 'live/terragrunt.stack.hcl': stack('values = { release = "2.0.0" }'), 'root.hcl': root }
    const unit = { 'terragrunt.hcl': block('include "root"', 'path = find_in_parent_folders("root.hcl")') }
    expect(await warm(checkout, unit)).toEqual(fetched('1.0.0'))
  })

  test('does not take another kind of file for missing', async () => {
    const checkout = { 'live/terragrunt.stack.hcl': stack(), 'release.txt': '2.0.0' }
    expect(await warm(checkout, fromParent('release.txt'))).toEqual(UNKNOWN)
  })
})

test('the searches of the roots take bounded memory, and one that is forgotten is unknown', () => {
  const sent = new SentFiles(new Map(), { isFromCommand: true })
  const paths = Array.from({ length: 20 }, (_, n) => String(n).padEnd(1_000_000, 'x'))
  expect(paths.map((path) => sent.files.exists?.(path))).toEqual(paths.map(() => false))
  sent.endRootScans([])
  expect([paths[0], paths[19]].map((path = '') => sent.files.exists?.(path))).toEqual([undefined, false])
})
