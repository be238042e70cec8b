import { zipSync } from 'fflate'
import { TestLaptop, waitForProcessResult } from '../client/laptop.ts'
import { freePorts } from '../fixtures/free-port.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import { TERRAMIRROR_COMMAND } from './init.ts'
import { computeMedianAndRange } from './rounds.ts'
import {
  type BenchReportRow,
  type BenchReportSection,
  formatMeasurement,
  rowWithoutTarget,
  rowWithUpperLimit,
} from './row.ts'
import { BENCH_REGISTRY_HOST } from './static-registry-files.ts'

const TOKEN = 'the-admin-token-of-the-benchmark-0123456789'
const MODULE = 'bench/unit/aws'
const PROVIDER = 'bench/units'
const MAX_MEMORY_MB = 300
const EXIT_USAGE_ENV = { NODE_OPTIONS: `--import=${new URL('./exit-usage.ts', import.meta.url)}` }

const METHOD = `\`warm --for terraform\` runs once for each repository, at a mirror that has only warmed one such unit. In the first repository, the units use a local module with 100 files.
In the others, they include a \`root.hcl\` that reads the shared file, and take the version of a registry module from that file. Memory is the peak of the whole process.`

interface Repository {
  readonly name: string
  readonly units: number
  /** The text of each `terragrunt.hcl`. */
  readonly unit: string
  readonly sharedFiles: Readonly<Record<string, string>>
  readonly maxMirrorCpuSeconds?: number
}

const REPOSITORIES: readonly Repository[] = [
  {
    name: '2,000 units on a module of 1,000 resources',
    units: 2_000,
    unit: 'terraform {\n  source = "../../modules//big"\n}\n',
    sharedFiles: createLargeModule(),
  },
  {
    name: '1,000 units that share 20 kB of YAML',
    units: 1_000,
    unit: formatRegistryUnit('all.version'),
    sharedFiles: {
      'root.hcl': 'locals {\n  all = yamldecode(file(find_in_parent_folders("all.yaml")))\n}\n',
      'all.yaml': `version: 1.0.0\n${repeat(240, formatAccount)}`,
    },
    maxMirrorCpuSeconds: 1,
  },
  {
    name: '2,000 units that share 1,000 locals',
    units: 2_000,
    unit: formatRegistryUnit('all.locals.version'),
    sharedFiles: {
      'root.hcl': 'locals {\n  all = read_terragrunt_config(find_in_parent_folders("all.hcl"))\n}\n',
      'all.hcl': `locals {\n  version = "1.0.0"\n${repeat(999, (n) => `  setting${n} = "value-${n}"\n`)}}\n`,
    },
  },
]

/** What `warm` costs for a large Terragrunt repository, in the mirror and in the command. */
export async function measureManyTerragruntUnits(testbed: BenchEnvironment): Promise<BenchReportSection> {
  await testbed.publishOnce({ provider: PROVIDER, version: '1.0.0', platforms: ['linux_amd64'] })
  await testbed.files.publishModule(MODULE, zipSync({ 'main.tf': Buffer.from('variable "name" {}\n') }))
  const rows: BenchReportRow[] = []
  for (const repository of REPOSITORIES) rows.push(...(await measureWarm(testbed, repository)))
  return { title: 'Warming many Terragrunt units', method: METHOD, rows }
}

async function measureWarm(testbed: BenchEnvironment, repository: Repository): Promise<BenchReportRow[]> {
  const { name, units, unit, sharedFiles, maxMirrorCpuSeconds } = repository
  await using laptop = await TestLaptop.create()
  const [port] = await freePorts(1)
  const config = { defaultOrigin: BENCH_REGISTRY_HOST, admin: { listen: { port }, token: TOKEN } }
  await using mirror = await testbed.startMirror({ tls: false, config })
  async function warm(length: number): Promise<string> {
    const unitFiles = Array.from({ length }, (_, n) => [`live/u${n}/terragrunt.hcl`, unit])
    const directory = await laptop.project({ ...sharedFiles, ...Object.fromEntries(unitFiles) })
    const args = ['warm', directory, '--quiet', '--for', 'terraform', '--platform', 'linux_amd64']
    const command = [...TERRAMIRROR_COMMAND, ...args, '--server', `http://127.0.0.1:${port}`, '--token', TOKEN]
    const { code, stdout, stderr } = await waitForProcessResult(laptop.start(command, { env: EXIT_USAGE_ENV }))
    if (code !== 0) throw new Error(`${name}: ${stdout.slice(-1_000)}${stderr.slice(-1_000)}`)
    return stderr
  }
  // The first warm loads code, and fetches the provider or module.
  await warm(1)
  const cpuBefore = mirror.service.cpuSeconds()
  const output = await warm(units)
  const [, commandMB, commandSeconds] = /^used (\S+) MB and (\S+) s$/m.exec(output) ?? []
  const once = (value: unknown) => computeMedianAndRange([Number(value)])
  const mirrorCpu = once(mirror.service.cpuSeconds() - cpuBefore)
  return [
    rowWithUpperLimit(`${name}, memory of the mirror`, MAX_MEMORY_MB, 'MB', once(mirror.service.peakMB())),
    rowWithUpperLimit(`${name}, memory of the command`, MAX_MEMORY_MB, 'MB', once(commandMB)),
    maxMirrorCpuSeconds === undefined
      ? rowWithoutTarget(`${name}, CPU time of the mirror`, formatMeasurement(mirrorCpu, 's'))
      : rowWithUpperLimit(`${name}, CPU time of the mirror`, maxMirrorCpuSeconds, 's', mirrorCpu),
    rowWithoutTarget(`${name}, CPU time of the command`, formatMeasurement(once(commandSeconds), 's')),
  ]
}

function createLargeModule(): Record<string, string> {
  const formatResource = (name: string) => `resource "terraform_data" "${name}" {\n  input = "${name}"\n}\n`
  const files = Array.from({ length: 100 }, (_, file) => [
    `modules/big/f${file}.tf`,
    repeat(10, (n) => formatResource(`f${file}r${n}`)),
  ])
  const requirement = `units = { source = "${BENCH_REGISTRY_HOST}/${PROVIDER}" }`
  return {
    ...Object.fromEntries(files),
    'modules/big/versions.tf': `terraform {\n  required_providers {\n    ${requirement}\n  }\n}\n`,
  }
}

/** `version` is a path below the locals of `root.hcl`. */
function formatRegistryUnit(version: string): string {
  const include = 'include "root" {\n  path = find_in_parent_folders("root.hcl")\n  expose = true\n}\n'
  return `${include}terraform {\n  source = "tfr:///${MODULE}?version=\${include.root.locals.${version}}"\n}\n`
}

function formatAccount(n: number): string {
  return `account${n}:\n  id: "${1e11 + n}"\n  region: eu-west-1\n  tags: { team: t${n}, env: prod }\n`
}

function repeat(count: number, format: (n: number) => string): string {
  return Array.from({ length: count }, (_, n) => format(n)).join('')
}
