import { type BenchReportSection, getRowMeasurement } from './row.ts'

const LINK_SPEEDS_GBIT = [1, 10, 25]
/** The rest of a network link or a core is left for overhead and peaks. */
const LOAD = 0.7
const MINUTES_PER_JOB = 5
const MEMORY_MARGIN = 1.25
const MEMORY_STEP_MIB = 64

/**
 * Which machine serves how many runners, in Markdown.
 * @throws Error if the morning of CI lacks a figure
 */
export function formatSizingGuide(morning: BenchReportSection): string {
  const figure = (row: string): number => Number.parseFloat(getRowMeasurement(morning, row))
  const initMB = figure('archives of one')
  const perCore = (LOAD * 60_000) / figure('cached, CPU time')
  const peak = Math.max(figure('cached, peak memory'), figure('cold, peak memory'))
  const memory = Math.ceil((peak * MEMORY_MARGIN) / MEMORY_STEP_MIB) * MEMORY_STEP_MIB
  const rows = LINK_SPEEDS_GBIT.map((gbit) => {
    const inits = Number(((LOAD * 60 * 125 * gbit) / initMB).toPrecision(2))
    const cores = Math.ceil(inits / perCore)
    return `| ${inits * MINUTES_PER_JOB} | ${inits} | ${gbit} Gbit/s | ${cores} | ${cores} x ${memory} MiB |`
  })
  return `### Sizing

This table is calculated from the CPU time and memory of [a morning of CI](internals/performance-figures.md#a-morning-of-ci), with the network and the cores
${LOAD * 100}% busy. Each runner downloads ${initMB} MB of zipped providers every ${MINUTES_PER_JOB} minutes, and nothing else. If your runners download twice as much, the same
machine serves half as many runners. Installing the command in each job almost doubles the download, and hashicorp/aws alone more than doubles it.

| runners | \`init\`s per minute | network | cores | memory |
|---|---|---|---|---|
${rows.join('\n')}

One process can use only one core for TLS. To use more cores, add [replicas](high-availability.md) or a reverse proxy that terminates TLS. The memory is for
200 concurrent \`init\`s in each process. Add room for the kernel's socket buffers, and for the most used archives in the page cache.
To handle peaks of git and admin requests too, [allow 1 GiB](limits.md#memory) for each process.

**A sidecar** for one runner needs about ${Math.round(figure('cached, CPU time'))} ms of CPU time for each cached \`init\`, so a request of 100m and 256 MiB is enough. The manifests
set the limit at 1 GiB, because git and module unpacking need more memory for large repositories. See also [disk](cache.md#disk).
`
}
