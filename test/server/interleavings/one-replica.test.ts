import { describe } from 'vitest'
import { testInterleavings } from './enumeration.ts'

describe.each(['provider', 'module'] as const)('a %s in a fleet with one replica', (kind) => {
  describe('a registry origin', () => testInterleavings({ kind, replicas: 1 }, { sampleEvery: 79 }))
  describe('an in-house origin', () => testInterleavings({ kind, replicas: 1, isInHouse: true }, { sampleEvery: 23 }))
})
