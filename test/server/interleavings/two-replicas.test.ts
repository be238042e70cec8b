import { describe } from 'vitest'
import { defineInterleavingTests } from './enumeration.ts'

describe.each(['provider', 'module'] as const)('a %s in a fleet with two replicas', (kind) => {
  describe('a registry origin', () => defineInterleavingTests({ kind, replicas: 2 }, { sampleEvery: 541 }))
  describe('an in-house origin', () =>
    defineInterleavingTests({ kind, replicas: 2, isInHouse: true }, { sampleEvery: 179 }))
})
