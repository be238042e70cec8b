import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { formatDoctorFindings } from '../../src/doctor/command.ts'
import { createDoctorFindingFactory } from '../../src/doctor/finding.ts'
import { BASE_ENV, PROGRAM } from '../programs.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

test.each(['at noon', 'at noon.'])('doctor puts exactly one period between the finding "%s" and its remedy', (text) => {
  expect(formatDoctorFindings([createDoctorFindingFactory('clock').problem(text, 'Wait.')])[0]).toContain(
    'at noon. Wait.',
  )
})

test('doctor reports a working directory that was deleted', async () => {
  await using directory = await createTempDirectory()
  const script = 'mkdir gone && cd gone && rmdir ../gone && exec "$@" doctor --offline --json'
  const options = { cwd: directory.path, env: BASE_ENV, encoding: 'utf8' } as const
  const { status, stdout, stderr } = spawnSync('sh', ['-c', script, 'sh', ...PROGRAM], options)
  expect([status, stderr]).toEqual([1, ''])
  expect(JSON.parse(stdout)).toMatchObject({
    well: false,
    findings: [{ check: 'working directory', verdict: 'problem', text: expect.stringContaining('deleted') }],
  })
})
