import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { freePort } from '../fixtures/free-port.ts'
import { publishBig } from './big-provider.ts'
import { download, run } from './load.ts'
import { Rounds } from './rounds.ts'
import { atMost, below, quantity, type Section, told } from './row.ts'
import type { Stage } from './stage.ts'

const SEED_BYTES = 1e9

const METHOD = `Time from process start until a mirror with an empty data directory has imported its \`seed\` and serves. The seed is one uncompressed export of
signed providers, each of the size of hashicorp/aws. The peer runs \`cp\`, \`sync\` and \`openssl sha256\` on the same file, which is in the page cache.`

/** How long a sidecar takes to import its seed. */
export async function measureSeed(stage: Stage): Promise<Section> {
  const seed = await createSeed(stage)
  const target = join(stage.directory, 'seeded')
  const start = async () => {
    await using mirror = await stage.startMirror({ tls: true, dataDir: target, config: { seed } })
    return { seconds: mirror.readyMs / 1_000, cpu: mirror.service.cpuSeconds(), peak: mirror.service.peakMB() }
  }
  const figures = new Rounds<'cpu' | 'peak' | 'restart'>()
  const times = await Rounds.run(stage.rounds, {
    async mirror() {
      const { seconds, cpu, peak } = await start()
      figures.add('cpu', cpu)
      figures.add('peak', peak)
      figures.add('restart', (await start()).seconds)
      await rm(target, { recursive: true })
      return seconds
    },
    async copy() {
      const startedAt = performance.now()
      await run('cp', ['--reflink=never', seed, target])
      await run('sync', [target])
      await run('openssl', ['sha256', target])
      const seconds = (performance.now() - startedAt) / 1_000
      await rm(target)
      return seconds
    },
  })
  const size = `${((await stat(seed)).size / 1e9).toFixed(1)} GB`
  const rows = [
    atMost(`ready with a seed of ${size}, compared with copying and hashing`, 2, times.ratio('mirror', 'copy')),
    told('time until ready', quantity(times.spread('mirror'), 's')),
    told('copying and hashing', quantity(times.spread('copy'), 's')),
    told('CPU time until ready', quantity(figures.spread('cpu'), 's')),
    below('peak memory', 256, 'MiB', figures.spread('peak')),
    told('restart with the same seed', quantity(figures.spread('restart'), 's')),
  ]
  return { title: 'Seeding', method: METHOD, rows }
}

async function createSeed(stage: Stage): Promise<string> {
  const zip = await readFile(await publishBig(stage))
  const admin = { listen: { port: await freePort() }, token: 'the-admin-token-of-the-benchmark-mirror' }
  await using online = await stage.startMirror({ tls: false, config: { admin } })
  for (let count = 0; count * zip.length < SEED_BYTES; count++) {
    const provider = `seed/big${count}`
    const path = join(stage.directory, `seed-${count}.zip`)
    // A zip comment of one byte makes each archive a different blob.
    await writeFile(path, [zip.subarray(0, -2), Buffer.from([1, 0, count])])
    await stage.publishOnce({ provider, version: '1.0.0', platforms: ['linux_amd64'], archive: () => ({ path }) })
    await download(online.at(`${provider}/1.0.0/linux_amd64/archive.zip`), stage)
  }
  const seed = join(stage.directory, 'seed.tar')
  const url = `http://127.0.0.1:${admin.listen.port}/admin/api/v1/export`
  await run('curl', ['-fsS', '--oauth2-bearer', admin.token, '-o', seed, url])
  await run('sync', ['--file-system', seed])
  return seed
}
