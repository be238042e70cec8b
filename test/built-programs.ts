import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { PROJECT_ROOT, writeProgramBundle } from '../packaging/bundle.ts'
import { BUILT_PROGRAMS } from './programs.ts'

/**
 * Vitest's global setup: builds the programs that tests start. The bundle is what users run, and starts in half the
 * time of the sources. Returns the teardown.
 */
export default async function buildPrograms(): Promise<() => Promise<void>> {
  const directory = join(PROJECT_ROOT, 'node_modules', '.cache', `tested-${process.pid}`)
  await writeProgramBundle(join(directory, 'dist'), { also: ['test/server/chaos/mirror-process.ts'] })
  await cp(join(PROJECT_ROOT, 'package.json'), join(directory, 'package.json'))
  process.env[BUILT_PROGRAMS] = join(directory, 'dist')
  return () => rm(directory, { recursive: true, force: true })
}
