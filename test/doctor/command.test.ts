import { expect, test } from 'vitest'
import { formatDoctorFindings } from '../../src/doctor/command.ts'
import { createDoctorFindingFactory } from '../../src/doctor/finding.ts'

test.each(['at noon', 'at noon.'])('doctor puts exactly one period between the finding "%s" and its remedy', (text) => {
  expect(formatDoctorFindings([createDoctorFindingFactory('clock').problem(text, 'Wait.')])).toContain('at noon. Wait.')
})
