import { describe } from 'vitest'
import { defineInterleavingTests } from './enumeration.ts'

describe.each(['provider', 'module'] as const)('a %s in a fleet with one replica', (kind) => {
  describe('a registry origin', () => defineInterleavingTests({ kind, replicas: 1 }, { sampleEvery: 619 }))
  describe('an in-house origin', () =>
    defineInterleavingTests({ kind, replicas: 1, isInHouse: true }, { sampleEvery: 179 }))
})
