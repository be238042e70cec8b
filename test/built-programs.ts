import { cp, rm } from 'node:fs/promises'
import { join, relative } from 'node:path'
import type { TestProject } from 'vitest/node'
import { IS_CI } from './prerequisites.ts'
import { BUILT_PROGRAMS } from './programs.ts'
import { isQuickTest } from './slow-tier.ts'

/** For so few quick files, starting the sources costs less than building the bundle. */
const MAX_FILES_WITHOUT_BUNDLE = 10

/**
 * Vitest's global setup: builds the programs that tests start. The bundle is what users run, and starts in half the
 * time of the sources. Returns the teardown.
 */
export default async function buildPrograms({ vitest }: TestProject): Promise<(() => Promise<void>) | undefined> {
  const files = vitest.state.getPaths().map((path) => relative(vitest.config.root, path))
  const isSmallRun = files.length <= MAX_FILES_WITHOUT_BUNDLE && files.every(isQuickTest)
  if (isSmallRun && !IS_CI) return undefined

  const { PROJECT_ROOT, writeProgramBundle } = await import('../packaging/bundle.ts')
  const directory = join(PROJECT_ROOT, 'node_modules', '.cache', `tested-${process.pid}`)
  await writeProgramBundle(join(directory, 'dist'), { also: ['test/server/chaos/mirror-process.ts'] })
  await cp(join(PROJECT_ROOT, 'package.json'), join(directory, 'package.json'))
  process.env[BUILT_PROGRAMS] = join(directory, 'dist')
  return () => rm(directory, { recursive: true, force: true })
}
