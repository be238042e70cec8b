import fc from 'fast-check'
import { expect, it } from 'vitest'
import { LabelCardinalityLimiter } from '../../../src/server/metrics/label-cardinality-limiter.ts'

function create(max: number, idleMs = 100) {
  const clock = { ms: 0 }
  const dropped: string[] = []
  const onDrop = (value: string): void => void dropped.push(value)
  return { clock, dropped, labels: new LabelCardinalityLimiter({ max, idleMs, onDrop, now: () => clock.ms }) }
}

it('metric label values beyond the limit are reported as "other"', () => {
  const { labels } = create(2)
  expect(['a', 'b', 'c', 'a', 'b'].map((value) => labels.toLabel(value))).toEqual(['a', 'b', 'other', 'a', 'b'])
})

it('a new metric label value replaces the least recently used value once that is idle', () => {
  const { labels, clock, dropped } = create(2)
  labels.toLabel('a')
  labels.toLabel('b')
  clock.ms = 99
  labels.toLabel('a')
  expect(labels.toLabel('c')).toBe('other')
  clock.ms = 100
  expect(labels.toLabel('c')).toBe('c')
  expect(dropped).toEqual(['b'])
  expect(labels.toLabel('b')).toBe('other')
})

it('the number of active metric label values never exceeds the limit', () => {
  fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(20), fc.nat(80))), (steps) => {
      const { labels, clock, dropped } = create(5)
      const live = new Set<string>()
      for (const [value, ms] of steps) {
        clock.ms += ms
        const label = labels.toLabel(`v${value}`)
        for (const gone of dropped.splice(0)) live.delete(gone)
        if (label !== 'other') live.add(label)
        expect(live.size).toBeLessThanOrEqual(5)
      }
    }),
  )
})
