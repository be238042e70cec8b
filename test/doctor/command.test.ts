import { expect, test } from 'vitest'
import { formatFindings } from '../../src/doctor/command.ts'
import { findingsAbout } from '../../src/doctor/finding.ts'

test.each(['at noon', 'at noon.'])('one full stop separates "%s" from its remedy', (text) => {
  expect(formatFindings([findingsAbout('clock').problem(text, 'Wait.')])).toContain('at noon. Wait.')
})
