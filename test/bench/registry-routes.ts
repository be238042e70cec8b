import { join } from 'node:path'
import { zipSync } from 'fflate'
import type { BenchEnvironment } from './bench-environment.ts'
import type { BenchMirror } from './bench-mirror.ts'
import { downloadWithCurl, runBenchTool } from './load.ts'
import { compareThroughput, publishDocuments } from './metadata-throughput.ts'
import { SERVER_CPU } from './monitored-process.ts'
import { type BenchReportSection, formatMeasurement, rowWithMaxRatio, rowWithoutTarget } from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const PROVIDER = `v1/providers/${BENCH_REGISTRY_HOST}/bench/documents`
const MODULES = `v1/modules/${BENCH_REGISTRY_HOST}/bench`
const PROVIDER_DOWNLOAD = `${PROVIDER}/1.0.0/download/linux/amd64`
const BASELINE = "a provider's `versions`"
const PARSED_LIST = "a provider's `versions`, through Node's HTTP server"
const SHORT_LIST = "a module's `versions`, 700 versions"
/** Its cost is mostly that of encrypting and sending its bytes, so its floor is nginx with the same bytes. */
const LONG_LIST = "a module's `versions`, 7,000 versions"
const LONG_LIST_PATH = `${MODULES}/versions-7000/aws/versions`
const LONG_LIST_FLOOR = 'the same 7,000 versions from nginx'

const CLIENT_HEADERS = {
  'User-Agent': 'Terraform/1.13.0 (+https://www.terraform.io)',
  'X-Terraform-Version': '1.13.0',
  'Accept-Encoding': 'gzip',
}

const METHOD = `The metadata requests of an \`init\` with \`host\` blocks, measured like the other metadata. They use TLS and Terraform's headers, so they accept gzip.
The provider has 400 versions. The provider and the modules each have one cached archive. Each row repeats one request, as many runners do.
A repeated version list is served directly on the socket. The other responses expire after a second, and their connections then move to Node's HTTP server.
Their floor is therefore a version list on that path, where a cookie sends it.`

/** The mirror's CPU time for each metadata request of the registry protocols. */
export async function measureRegistryRoutes(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await publishDocuments(testbed)
  await using mirror = await testbed.startMirror({ tls: true, cpu: SERVER_CPU })
  await downloadWithCurl(mirror.at('bench/documents/1.0.0/linux_amd64/archive.zip'), testbed)
  for (const count of [700, 7_000]) {
    const zip = zipSync({ 'main.tf': Buffer.from(`# ${count}`) })
    await testbed.files.publishModule(`bench/versions-${count}/aws`, zip, listLaterVersions(count - 1))
    const download = `${mirror.url}${MODULES}/versions-${count}/aws/1.0.0/download`
    await runBenchTool('curl', ['-fsS', '--cacert', testbed.caFile, download])
  }
  const urls = Object.entries(await listRouteUrls(testbed, mirror))
  const candidates = urls.map(([route, url]) => [route, { url, service: mirror.service, headers: CLIENT_HEADERS }])
  await using peer = await testbed.startPeer(SERVER_CPU)
  await copyCompressedToPeer(testbed, mirror.url + LONG_LIST_PATH)
  const floor = {
    url: `https://localhost:${peer.ports.filesTls}/${LONG_LIST_PATH}`,
    service: peer.service,
    headers: CLIENT_HEADERS,
  }
  const { cpu } = await compareThroughput<string>(testbed.rounds, {
    ...Object.fromEntries(candidates),
    [PARSED_LIST]: {
      url: `${mirror.url}${PROVIDER}/versions`,
      service: mirror.service,
      headers: { ...CLIENT_HEADERS, Cookie: 'a=b' },
    },
    [LONG_LIST_FLOOR]: floor,
  })
  const routes = urls.map(([route]) => route)
  const rows = [
    ...[...routes, LONG_LIST_FLOOR, PARSED_LIST].map((route) =>
      rowWithoutTarget(route, formatMeasurement(cpu.spread(route), 'µs')),
    ),
    ...routes
      .filter((route) => ![BASELINE, SHORT_LIST, LONG_LIST].includes(route))
      .map((route) => rowWithMaxRatio(`${route}, compared with its floor`, 2, cpu.ratio(route, PARSED_LIST))),
    rowWithMaxRatio(`${SHORT_LIST}, compared with a provider's`, 2, cpu.ratio(SHORT_LIST, BASELINE)),
    rowWithMaxRatio(`${LONG_LIST}, compared with nginx`, 2, cpu.ratio(LONG_LIST, LONG_LIST_FLOOR)),
  ]
  return { title: 'CPU time of registry requests', method: METHOD, rows }
}

async function listRouteUrls(testbed: BenchEnvironment, { url }: BenchMirror): Promise<Record<string, string>> {
  const download = url + PROVIDER_DOWNLOAD
  const links = JSON.parse(await runBenchTool('curl', ['-fsS', '--cacert', testbed.caFile, download]))
  return {
    [BASELINE]: `${url}${PROVIDER}/versions`,
    "a provider's `download`": download,
    '`SHA256SUMS`': new URL(links.shasums_url, download).href,
    'the signature': new URL(links.shasums_signature_url, download).href,
    "a module's `download`": `${url}${MODULES}/versions-700/aws/1.0.0/download`,
    [SHORT_LIST]: `${url}${MODULES}/versions-700/aws/versions`,
    [LONG_LIST]: url + LONG_LIST_PATH,
  }
}

/** Gives the peer the mirror's compressed response, for `gzip_static`. */
async function copyCompressedToPeer(testbed: BenchEnvironment, url: string): Promise<void> {
  const file = join(testbed.directory, 'response.gz')
  await runBenchTool('curl', ['-fsS', '--cacert', testbed.caFile, '-H', 'Accept-Encoding: gzip', '-o', file, url])
  await testbed.copyToPeer(`${new URL(url).pathname}.gz`, file)
}

/** Versions after 1.0.0, with up to four patch releases for each minor version. */
function listLaterVersions(count: number): string[] {
  const versions: string[] = []
  for (let minor = 1; versions.length < count; minor++) {
    const patches = (minor * minor) % 5
    for (let patch = 0; patch <= patches; patch++) versions.push(`${1 + Math.floor(minor / 40)}.${minor % 40}.${patch}`)
  }
  return versions.slice(0, count)
}
