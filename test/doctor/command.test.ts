import { expect, test } from 'vitest'
import { formatFindings } from '../../src/doctor/command.ts'
import { findingsAbout } from '../../src/doctor/finding.ts'

test.each(['at noon', 'at noon.'])('doctor puts exactly one period between the finding "%s" and its remedy', (text) => {
  expect(formatFindings([findingsAbout('clock').problem(text, 'Wait.')])).toContain('at noon. Wait.')
})
