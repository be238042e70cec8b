import { findMeasured, type Section } from './row.ts'

const LINES_GBIT = [1, 10, 25]
/** The rest of a line or a core is left for overhead and peaks. */
const LOAD = 0.7
const MINUTES_PER_JOB = 5
const MEMORY_MARGIN = 1.25
const MEMORY_STEP_MIB = 64

/** Which machine serves how many runners, in Markdown. @throws Error if the morning of CI lacks a figure */
export function formatSizing(morning: Section): string {
  const figure = (row: string): number => Number.parseFloat(findMeasured(morning, row))
  const initMB = figure('archives of one')
  const perCore = (LOAD * 60_000) / figure('cached, processor time')
  const peak = Math.max(figure('cached, most memory'), figure('cold, most memory'))
  const memory = Math.ceil((peak * MEMORY_MARGIN) / MEMORY_STEP_MIB) * MEMORY_STEP_MIB
  const rows = LINES_GBIT.map((gbit) => {
    const inits = Number(((LOAD * 60 * 125 * gbit) / initMB).toPrecision(2))
    const cores = Math.ceil(inits / perCore)
    return `| ${inits * MINUTES_PER_JOB} | ${inits} | ${gbit} Gbit/s | ${cores} | ${cores} x ${memory} MiB |`
  })
  return `## Which machine for how many runners

This is calculated from the processor time and memory of [a morning of CI](performance-figures.md#a-morning-of-ci), with network and cores
${LOAD * 100} % busy. Each runner downloads ${initMB} MB every ${MINUTES_PER_JOB} minutes. With larger providers, such as hashicorp/aws with 150 MB, reduce the runners in proportion.

| runners | \`init\`s a minute | network | cores | memory |
|---|---|---|---|---|
${rows.join('\n')}

One process encrypts on one core, so each further core means another [replica](fleet.md), or a front proxy that ends TLS. The memory is for 200
\`init\`s at once in each process. Add room for the kernel's socket buffers, and for the most used archives in the page cache.

**A sidecar** for one runner needs about ${Math.round(figure('cached, processor time'))} ms of a core for each cached \`init\`, so a request of 100m and 256 MiB is enough. The manifests
set the limit at 1 GiB, because git and the unpacking of modules come on top, and grow with the repository. See also [disk](operations.md#disk).
`
}
