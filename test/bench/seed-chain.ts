import { execFile } from 'node:child_process'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { zipSync } from 'fflate'
import { freePort } from '../fixtures/free-port.ts'
import { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { BenchmarkRounds } from './rounds.ts'
import { type BenchReportSection, formatMeasurement, formatRatio, rowWithoutTarget } from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const GIT_HOST = 'git.example.test'
const FILES = 53
const FIRST_ITEMS = 120
const WEEKLY_ITEMS = 10
const REPOSITORIES = 10
const ITEMS = FIRST_ITEMS + (FILES - 1) * WEEKLY_ITEMS

const METHOD = `Time from process start until a mirror with \`seedInPlace\` serves a chain of ${FILES} weekly exports. They have ${ITEMS} small items, of which half are signed
providers and half are modules. The peer is one export with the same items. In the second chain, each file also has ${REPOSITORIES} repositories on unchanged branches.`

type Seed = 'single' | 'chain' | 'branches'

/** How long a sidecar takes to start with a year of `--after` exports. */
export async function measureSeedChain(testbed: BenchEnvironment): Promise<BenchReportSection> {
  const seeds = await createSeeds(testbed)
  const dataDir = join(testbed.directory, 'chained')
  const restarts = new BenchmarkRounds<Seed>()
  const measure = (name: Seed) => async () => {
    const start = async () => {
      const config = { seed: seeds[name], seedInPlace: true, git: { [GIT_HOST]: { include: ['**'] } } }
      await using mirror = await testbed.startMirror({ tls: false, dataDir, config })
      return mirror.readyMs / 1_000
    }
    const seconds = await start()
    restarts.add(name, await start())
    await rm(dataDir, { recursive: true })
    return seconds
  }
  const times = await BenchmarkRounds.run(testbed.rounds, {
    single: measure('single'),
    chain: measure('chain'),
    branches: measure('branches'),
  })
  const rows = [
    rowWithoutTarget('new pod: time until ready', formatMeasurement(times.spread('chain'), 's')),
    rowWithoutTarget('new pod: compared with one export', formatRatio(times.ratio('chain', 'single'))),
    rowWithoutTarget('restart', formatMeasurement(restarts.spread('chain'), 's')),
    rowWithoutTarget('with repositories, new pod: time until ready', formatMeasurement(times.spread('branches'), 's')),
    rowWithoutTarget('with repositories, new pod: compared with none', formatRatio(times.ratio('branches', 'chain'))),
    rowWithoutTarget('with repositories, restart', formatMeasurement(restarts.spread('branches'), 's')),
  ]
  return { title: "A year's chain of exports", method: METHOD, rows }
}

/** Warms and exports one pin set week by week, and returns the paths of the seeds. */
async function createSeeds(testbed: BenchEnvironment): Promise<Record<Seed, string>> {
  await using origin = await startOrigin({ hosts: [GIT_HOST] })
  await using repository = await TestGitRepository.create()
  await repository.commit({ 'main.tf': '# net' }, { tag: 'v1.0.0' })
  const items = Array.from({ length: REPOSITORIES }, (_, index) => {
    origin.serveGit(`chain/${index}`, repository)
    return `git::https://${GIT_HOST}/git/chain/${index}.git?ref=main`
  })

  const pathOf = (name: string) => join(testbed.directory, `seed-${name}`)
  const seeds = { single: pathOf('single'), chain: pathOf('chain'), branches: pathOf('branches') }
  await Promise.all([mkdir(seeds.chain), mkdir(seeds.branches), writeFile(pathOf('ca.pem'), origin.caPem)])
  const admin = { listen: { port: await freePort() }, token: 'the-admin-token-of-the-benchmark-mirror' }
  const git = { [GIT_HOST]: { include: ['**'], address: origin.address } }
  const config = { admin, git, hosts: { [GIT_HOST]: { caFile: pathOf('ca.pem') } } }
  await using _online = await testbed.startMirror({ tls: false, config })
  const server = ['--server', `http://127.0.0.1:${admin.listen.port}`, '--token', admin.token, '--quiet']
  const run = (...args: string[]) => promisify(execFile)(process.execPath, ['dist/terramirror.js', ...args, ...server])

  const withoutRepositories = `${BENCH_REGISTRY_HOST}/`
  for (let week = 0; week < FILES; week++) {
    while (items.length < REPOSITORIES + FIRST_ITEMS + week * WEEKLY_ITEMS)
      items.push(await publishItem(testbed, items.length))
    await run('warm', ...items, '--pin', 'chain', '--platform', 'linux_amd64')
    const exportInto = (seed: string, ...selection: string[]) => {
      const after = week === 0 ? [] : ['--after', join(seed, `week-${week - 1}.tar`)]
      return run('export', join(seed, `week-${week}.tar`), ...selection, '--pins', 'chain', ...after)
    }
    await Promise.all([exportInto(seeds.chain, withoutRepositories), exportInto(seeds.branches)])
  }
  await run('export', seeds.single, withoutRepositories)
  return seeds
}

/** Returns the item as an argument of `warm`. */
async function publishItem(testbed: BenchEnvironment, index: number): Promise<string> {
  const name = `chain/item${index}`
  if (index % 2 === 0) {
    await testbed.publishOnce({ provider: name, version: '1.0.0', platforms: ['linux_amd64'] })
    return `${BENCH_REGISTRY_HOST}/${name}@1.0.0`
  }
  await testbed.files.publishModule(`${name}/aws`, zipSync({ 'main.tf': Buffer.from(`# ${name}`) }))
  return `${BENCH_REGISTRY_HOST}/${name}/aws@1.0.0`
}
