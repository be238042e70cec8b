import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { ARCHIVE, publishArchive } from './archives.ts'
import { curlArguments, download, loadDocument } from './load.ts'
import { spreadOf } from './rounds.ts'
import { below, quantity, type Section, told } from './row.ts'
import { CLIENT_CPU, SERVER_CPU } from './service.ts'
import type { Stage } from './stage.ts'
import { pathOf } from './tools.ts'

const CONNECTIONS = 8
const DOWNLOADS = 8

const METHOD = `\`wrk -t1 -c8\` requests \`VERSION.json\` while 8 clients download archives without a pause. Everything uses TLS, and the server has one core. The
downloading clients run with \`nice\`, so that the latency is the server's.`

/** Metadata latency while archives are being downloaded. */
export async function measureBeside(stage: Stage): Promise<Section> {
  await publishArchive(stage)
  await using mirror = await stage.startMirror({ tls: true, cpu: SERVER_CPU })
  const metadataUrl = mirror.at('bench/archive/1.0.0.json')
  await download(metadataUrl, stage)
  await download(mirror.at(ARCHIVE), stage)
  await loadDocument(metadataUrl, { seconds: 1, connections: CONNECTIONS })
  const alone: number[] = []
  const duringDownloads: number[] = []
  for (let round = 0; round < stage.rounds; round++) {
    alone.push((await loadDocument(metadataUrl, { seconds: 1, connections: CONNECTIONS })).p99Ms)
    const options = { ...stage, clients: DOWNLOADS, repetitions: 100 }
    const command = ['-n', '19', pathOf('taskset'), '-c', CLIENT_CPU, pathOf('curl')]
    const downloads = spawn('nice', [...command, ...curlArguments(mirror.at(ARCHIVE), options)], { stdio: 'ignore' })
    const ended = once(downloads, 'exit')
    duringDownloads.push((await loadDocument(metadataUrl, { seconds: 2, connections: CONNECTIONS })).p99Ms)
    downloads.kill('SIGKILL')
    await ended
  }
  return {
    title: 'Metadata during downloads',
    method: METHOD,
    rows: [
      below(`\`VERSION.json\`, p99, during ${DOWNLOADS} downloads`, 10, 'ms', spreadOf(duringDownloads)),
      told('`VERSION.json`, p99, without downloads', quantity(spreadOf(alone), 'ms')),
    ],
  }
}
