import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { KeyedConcurrencyLimit } from '../../../src/base/concurrency/keyed-concurrency-limit.ts'

test('a key keeps its limit after one of its actions has failed, and delays no other key', async () => {
  const limit = new KeyedConcurrencyLimit(1)
  const gate = Promise.withResolvers<void>()
  const failing = limit.run('busy', () => Promise.reject(new Error('failed')))
  void limit.run('busy', () => gate.promise)
  await expect(failing).rejects.toThrow('failed')
  const started: string[] = []
  const later = ['busy', 'other'].map((key) => limit.run(key, async () => started.push(key)))
  await setImmediate()
  expect(started).toEqual(['other'])
  gate.resolve()
  await Promise.all(later)
  expect(started).toEqual(['other', 'busy'])
})
