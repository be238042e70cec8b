import { type BenchReportSection, getRowMeasurement } from './row.ts'

const LINK_SPEEDS_GBIT = [1, 10, 25]
/** The rest of a network link or a core is left for overhead and peaks. */
const LOAD = 0.7
const MINUTES_PER_JOB = 5
/** The most for one repository in one process. */
const CHECKS_PER_MINUTE = 6
const EXAMPLE_REPOSITORIES = 50
const MEMORY_MARGIN = 1.25
const MEMORY_STEP_MIB = 64
const SIDECAR_MILLICORES = 100

/**
 * Which machine serves how many runners, and what a runner's sidecar needs, in Markdown.
 * @throws Error if a section lacks a figure
 */
export function formatSizing(morning: BenchReportSection, sidecar: BenchReportSection): string {
  return ['## Sizing\n', formatMirrorSizing(morning), formatSidecarSizing(sidecar)].join('\n')
}

function formatMirrorSizing(morning: BenchReportSection): string {
  const figure = (row: string): number => Number.parseFloat(getRowMeasurement(morning, row))
  const initMB = figure('archives of one')
  const gitModules = figure('git modules of one')
  const providersMs = figure('cached without git modules, CPU time')
  const checkedCloneMs = figure('one clone after a pause')
  // Outside a burst, few clones share a check of the git host.
  const withGitMs = providersMs + gitModules * checkedCloneMs
  const exampleCheckCores = (EXAMPLE_REPOSITORIES * CHECKS_PER_MINUTE * checkedCloneMs) / 60_000
  const nginxMs = figure('nginx, CPU time')
  const peak = Math.max(figure('cached, peak memory'), figure('cold, peak memory'))
  const memory = Math.ceil((peak * MEMORY_MARGIN) / MEMORY_STEP_MIB) * MEMORY_STEP_MIB
  const rows = LINK_SPEEDS_GBIT.map((gbit) => {
    const inits = roundToTwoDigits((LOAD * 60 * 125 * gbit) / initMB)
    const cores = [providersMs, withGitMs, nginxMs].map((cpuMs) => Math.ceil(inits / countInitsPerCore(cpuMs)))
    return `| ${inits * MINUTES_PER_JOB} runners | ${inits} | ${gbit} Gbit/s | ${cores.join(' | ')} |`
  })
  const runnersPerCore = (cpuMs: number) => roundToTwoDigits(countInitsPerCore(cpuMs) * MINUTES_PER_JOB)
  return `One core serves about ${runnersPerCore(providersMs)} runners that install only providers, or ${runnersPerCore(withGitMs)} that also clone ${gitModules} git modules. That is calculated from
[a morning of CI](#a-morning-of-ci), with the network and the cores ${LOAD * 100}% busy. Each runner downloads ${initMB} MB of zipped providers
every ${MINUTES_PER_JOB} minutes. Twice that download halves the number of runners.

| load | \`init\`s per minute | network | cores, only providers | cores, with git modules | the same for nginx with \`git http-backend\` |
|---|---|---|---|---|---|
${rows.join('\n')}

With git modules, the table assumes that each clone makes the mirror check the git host for updates, which nginx does not do. Runners that share
repositories need fewer cores, because a process checks each repository at most every ${60 / CHECKS_PER_MINUTE} seconds. Its checks of ${EXAMPLE_REPOSITORIES} repositories therefore take at most
${exampleCheckCores.toFixed(1)} cores. Repositories cost more if they change often, or if a clone is larger than 4 MiB.

One process can use only one core for TLS, although git runs on the others too. To use more cores, add [replicas](high-availability.md) or a reverse proxy that
terminates TLS. Each process needs ${memory} MiB for 200 concurrent \`init\`s. Add room for the kernel's socket buffers, and for the most used archives in the
page cache. To handle large repositories and peaks of admin requests too, [allow 1 GiB](limits.md#memory) for each process.
`
}

function formatSidecarSizing(sidecar: BenchReportSection): string {
  const cpuSeconds = Number.parseFloat(getRowMeasurement(sidecar, 'whole job, CPU time'))
  return `**A sidecar** in a new pod has an empty cache. The manifests request ${SIDECAR_MILLICORES}m and 256 MiB, which is enough if the node has idle CPU. Limited to ${SIDECAR_MILLICORES}m,
[a job](#a-new-sidecar) with ${getRowMeasurement(sidecar, 'downloads of one job')} would take ${roundToTwoDigits((1_000 * cpuSeconds) / SIDECAR_MILLICORES)} s, so set no CPU limit, and request more on busy nodes.
The memory limit is 1 GiB, because git and module unpacking need more memory for large repositories. See also [disk](cache.md#disk).
`
}

/** Per minute. */
function countInitsPerCore(cpuMsPerInit: number): number {
  return (LOAD * 60_000) / cpuMsPerInit
}

function roundToTwoDigits(value: number): number {
  return Number(value.toPrecision(2))
}
