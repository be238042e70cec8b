import { describe, expect, it } from 'vitest'
import { BenchmarkRounds, computeMedianAndRange } from './rounds.ts'
import { rowWithMaxRatio, rowWithMinRatio, rowWithUpperLimit } from './row.ts'

describe('benchmark statistics', () => {
  it('ratios are computed per round, so a round that is slow for all candidates does not change them', () => {
    const rounds = new BenchmarkRounds<'mirror' | 'peer'>()
    for (const speed of [100, 10, 1]) {
      rounds.add('peer', speed)
      rounds.add('mirror', speed / 2)
    }
    expect(rounds.ratio('mirror', 'peer')).toEqual({ median: 0.5, min: 0.5, max: 0.5 })
    expect(rounds.spread('peer')).toEqual({ median: 10, min: 1, max: 100 })
  })

  it('a candidate can be compared with the sum of several peers, or by its difference', () => {
    const rounds = new BenchmarkRounds<'exec' | 'unpack' | 'hash'>()
    rounds.add('exec', 6)
    rounds.add('unpack', 3)
    rounds.add('hash', 1)
    expect(rounds.ratio('exec', 'unpack', 'hash').median).toBe(1.5)
    expect(rounds.difference('exec', 'unpack').median).toBe(3)
  })

  it('the order of the benchmark candidates rotates in each round', async () => {
    const order: string[] = []
    const candidate = (name: string) => async () => order.push(name)
    await BenchmarkRounds.run(3, { a: candidate('a'), b: candidate('b'), c: candidate('c') })
    expect(order.join('')).toBe('abcbcacab')
  })

  it('the median of an even count is the mean of the middle two, and empty or NaN input throws', () => {
    expect(computeMedianAndRange([4, 1, 3, 2])).toEqual({ median: 2.5, min: 1, max: 4 })
    expect(() => computeMedianAndRange([])).toThrow('nothing was measured')
    expect(() => computeMedianAndRange([1, Number.NaN])).toThrow('nothing was measured')
  })

  it('a target is checked against the median, inclusively for ≥ and ≤ but not for <', () => {
    const spread = { median: 0.6, min: 0.5, max: 0.7 }
    expect(rowWithMinRatio('x', 0.6, spread)).toMatchObject({ met: true, measured: '0.60 x [0.50..0.70]' })
    expect(rowWithMinRatio('x', 0.61, spread).met).toBe(false)
    expect(rowWithMaxRatio('x', 0.6, spread).met).toBe(true)
    expect(rowWithMaxRatio('x', 0.59, spread).met).toBe(false)
    expect(rowWithUpperLimit('x', 0.6, 's', spread)).toMatchObject({ met: false, target: '< 0.6 s' })
  })
})
