import { mkdir, utimes, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect } from 'vitest'
import type { GitTestbed } from '../../../fixtures/git-testbed.ts'
import { runDoctorCheck } from '../../../fixtures/mirror-doctor.ts'
import { type InProcessTestMirror, prepareMirrorDirectory, startMirror } from '../../../fixtures/mirror-fixture.ts'

export type SeedFiles = Record<string, Buffer | string>

/** A directory with a configuration and a seed. */
export async function prepareSeededMirror(testbed: GitTestbed, files: SeedFiles, config: Record<string, unknown> = {}) {
  const directory = testbed.newPath()
  const { config: settings = {} } = testbed.options({ seed: './seed', listen: { port: 0, tls: 'off' }, ...config })
  const options = { origin: testbed.origin, config: settings, directory }
  const pathOf = (name: string) => join(directory, 'seed', name)
  const write = async (more: SeedFiles) => {
    for (const [name, content] of Object.entries(more)) {
      await mkdir(dirname(pathOf(name)), { recursive: true })
      await writeFile(pathOf(name), content)
      // As in an image.
      await utimes(pathOf(name), 0, 0)
    }
  }
  await prepareMirrorDirectory(options)
  await write(files)
  return {
    folder: directory,
    options,
    pathOf,
    write,
    start: () => startMirror(options),
    async reload(mirror: InProcessTestMirror) {
      mirror.clearLog()
      await mirror.reload(settings)
      await expect.poll(() => mirror.logText).toMatch(/the seed is imported|could not import the seed/)
    },
    doctor: () => runDoctorCheck(directory, 'seed'),
  }
}
