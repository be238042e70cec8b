import { describe } from 'vitest'
import { testInterleavings } from './enumeration.ts'

describe.each(['provider', 'module'] as const)('a %s', (kind) => {
  describe('of a registry', () => testInterleavings({ kind, replicas: 2 }, { sampleEvery: 67 }))
  describe('of an in-house origin', () =>
    testInterleavings({ kind, replicas: 2, isInHouse: true }, { sampleEvery: 23 }))
})
