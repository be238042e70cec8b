import { zipSync } from 'fflate'
import type { BenchEnvironment } from './bench-environment.ts'
import { downloadWithCurl, runBenchTool } from './load.ts'
import { type Candidate, compareThroughput, publishDocuments } from './metadata-throughput.ts'
import { SERVER_CPU } from './monitored-process.ts'
import { type BenchReportSection, formatMeasurement, rowWithMaxRatio, rowWithoutTarget } from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const PROVIDER = `v1/providers/${BENCH_REGISTRY_HOST}/bench/documents`
const MODULES = `v1/modules/${BENCH_REGISTRY_HOST}/bench`
const PATHS = {
  "a provider's `versions`": `${PROVIDER}/versions`,
  "a module's `versions`, 700 versions": `${MODULES}/versions-700/aws/versions`,
  "a module's `versions`, 7,000 versions": `${MODULES}/versions-7000/aws/versions`,
  "a provider's `download`": `${PROVIDER}/1.0.0/download/linux/amd64`,
  "a module's `download`": `${MODULES}/versions-700/aws/1.0.0/download`,
}
type Route = keyof typeof PATHS

const CLIENT_HEADERS = {
  'User-Agent': 'Terraform/1.13.0 (+https://www.terraform.io)',
  'X-Terraform-Version': '1.13.0',
  'Accept-Encoding': 'gzip',
}

const METHOD = `The metadata requests of an \`init\` with \`host\` blocks, measured like the other metadata. They use TLS and Terraform's headers, so they accept gzip.
The provider has 400 versions. The provider and the modules each have one cached archive.`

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
  const routes = Object.keys(PATHS) as Route[]
  const candidates = Object.fromEntries<Candidate>(
    routes.map((route) => [
      route,
      { url: mirror.url + PATHS[route], service: mirror.service, headers: CLIENT_HEADERS },
    ]),
  ) as Record<Route, Candidate>
  const { cpu } = await compareThroughput(testbed.rounds, candidates)
  const moduleLists = routes.filter((route) => route.startsWith("a module's `versions`"))
  const rows = [
    ...routes.map((route) => rowWithoutTarget(route, formatMeasurement(cpu.spread(route), 'µs'))),
    ...moduleLists.map((route) =>
      rowWithMaxRatio(`${route}, compared with a provider's`, 2, cpu.ratio(route, "a provider's `versions`")),
    ),
  ]
  return { title: 'CPU time of registry requests', method: METHOD, rows }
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
