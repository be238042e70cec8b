import { expect, it } from 'vitest'
import { findOriginKey } from '../../../src/terraform/protocol/origin-key.ts'

it('a host matches its exact entry in origins, or else the longest wildcard pattern', () => {
  const keys = ['*.example', '*.corp.example', 'a.corp.example']
  expect(findOriginKey(keys, 'a.corp.example')).toBe('a.corp.example')
  expect(findOriginKey(keys, 'b.corp.example')).toBe('*.corp.example')
  expect(findOriginKey(keys, 'corp.example')).toBe('*.example')
  expect(findOriginKey(keys, 'example')).toBeUndefined()
  expect(findOriginKey(keys, 'b.corp.example:8443')).toBeUndefined()
  expect(findOriginKey([...keys].reverse(), 'b.corp.example')).toBe('*.corp.example')
})
