import { describe } from 'vitest'
import { testInterleavings } from './enumeration.ts'

describe.each(['provider', 'module'] as const)('a %s in a fleet with two replicas', (kind) => {
  describe('a registry origin', () => testInterleavings({ kind, replicas: 2 }, { sampleEvery: 67 }))
  describe('an in-house origin', () => testInterleavings({ kind, replicas: 2, isInHouse: true }, { sampleEvery: 23 }))
})
