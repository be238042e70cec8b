import { expect, it } from 'vitest'
import { matchConfiguredOrigin } from '../../../src/terraform/protocol/origin-key.ts'

it('a host matches its exact entry in origins, or else the longest wildcard pattern', () => {
  const keys = ['*.example', '*.corp.example', 'a.corp.example']
  expect(matchConfiguredOrigin(keys, 'a.corp.example')).toBe('a.corp.example')
  expect(matchConfiguredOrigin(keys, 'b.corp.example')).toBe('*.corp.example')
  expect(matchConfiguredOrigin(keys, 'corp.example')).toBe('*.example')
  expect(matchConfiguredOrigin(keys, 'example')).toBeUndefined()
  expect(matchConfiguredOrigin(keys, 'b.corp.example:8443')).toBeUndefined()
  expect(matchConfiguredOrigin([...keys].reverse(), 'b.corp.example')).toBe('*.corp.example')
})
