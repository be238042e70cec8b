import { setTimeout as sleep } from 'node:timers/promises'
import type { TestGitRepository } from '../fixtures/git-source-fixture.ts'
import type { BenchEnvironment } from './bench-environment.ts'
import type { BenchMirror } from './bench-mirror.ts'
import type { NginxGitHost } from './git-http-host.ts'
import { assertGitModulesCloned, listCloneRequests, listGitModulePaths } from './git-module.ts'
import { serverCoreBusySeconds } from './monitored-process.ts'
import { replayInitRequests } from './recorded-init.ts'
import { BenchmarkRounds } from './rounds.ts'
import { type BenchReportRow, formatMeasurement, rowWithMaxRatio, rowWithoutTarget } from './row.ts'

export const CLONED_REPOSITORIES = 30
/** After this time, the mirror checks the git host again before it serves a repository. */
export const CLONE_PAUSE_SECONDS = 11

/**
 * The server's CPU time for one clone of a cached repository. A burst of `init`s cannot show it, because its clones
 * share one check of the git host.
 */
export async function measureCloneCost(
  testbed: BenchEnvironment,
  { repository, mirror, peer }: { repository: TestGitRepository; mirror: BenchMirror; peer: NginxGitHost },
): Promise<BenchReportRow[]> {
  const paths = listGitModulePaths(CLONED_REPOSITORIES)
  const measureCpuMs = async (port: number, readCpuSeconds: () => number): Promise<number> => {
    const requests = listCloneRequests(repository, port, paths)
    const before = readCpuSeconds()
    const replayed = await replayInitRequests(requests, testbed.caFile)
    assertGitModulesCloned(replayed, paths.length)
    return (1_000 * (readCpuSeconds() - before)) / paths.length
  }
  const cloneFromMirror = () => measureCpuMs(mirror.port, () => mirror.service.cpuSeconds())
  const cloneAfterPause = () => sleep(CLONE_PAUSE_SECONDS * 1_000).then(cloneFromMirror)
  await cloneFromMirror()
  // The first check after an update can cost more than later checks, and its code is not compiled yet.
  await cloneAfterPause()
  const cpuMs = new BenchmarkRounds<'checked' | 'fresh' | 'nginx'>()
  for (let round = 0; round < testbed.rounds; round++) {
    cpuMs.add('checked', await cloneAfterPause())
    cpuMs.add('fresh', await cloneFromMirror())
    cpuMs.add('nginx', await measureCpuMs(peer.port, serverCoreBusySeconds))
  }
  return [
    rowWithoutTarget('one clone after a pause, CPU time', formatMeasurement(cpuMs.spread('checked'), 'ms')),
    rowWithoutTarget('one clone without a pause, CPU time', formatMeasurement(cpuMs.spread('fresh'), 'ms')),
    rowWithoutTarget('one clone from nginx, CPU time', formatMeasurement(cpuMs.spread('nginx'), 'ms')),
    rowWithoutTarget(
      'one check of the git host, CPU time',
      formatMeasurement(cpuMs.difference('checked', 'fresh'), 'ms'),
    ),
    rowWithMaxRatio('one clone with a check, CPU time compared with nginx', 1, cpuMs.ratio('checked', 'nginx')),
  ]
}
