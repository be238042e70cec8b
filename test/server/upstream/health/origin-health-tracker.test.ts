import { setImmediate } from 'node:timers/promises'
import { beforeEach, describe, expect, it } from 'vitest'
import { OriginStateList } from '../../../../src/admin-api/inventory.ts'
import { MirrorError } from '../../../../src/base/errors.ts'
import { OriginHealthTracker } from '../../../../src/server/upstream/health/origin-health-tracker.ts'
import { matchConfiguredOrigin } from '../../../../src/terraform/protocol/origin-key.ts'
import { STUB_ORIGIN_HEALTH_PARTS } from '../../stub-parts.ts'

const origins = {
  'registry.example.test': { verification: { signatures: 'required' as const } },
  '*.corp.example': { verification: { signatures: 'whenListed' as const } },
}
const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/v1/' }
const down = new MirrorError('UPSTREAM_UNREACHABLE', 'Cannot read https://registry.example.test/v1/: refused', fields)
const limited = new MirrorError('UPSTREAM_RATE_LIMITED', 'it limits our requests', {
  ...fields,
  upstreamStatus: 429,
  retryAfterMs: 30_000,
})

let now: number
let states: OriginHealthTracker

beforeEach(() => {
  now = Date.parse('2026-12-01T10:00:00Z')
  const keys = Object.keys(origins)
  states = new OriginHealthTracker({
    ...STUB_ORIGIN_HEALTH_PARTS,
    origins,
    findOriginKey: (hostname) => matchConfiguredOrigin(keys, hostname),
    now: () => now,
  })
})

const registry = () => states.list([])[0]

describe('origin health', () => {
  it('every configured origin starts with the health "unknown", in the admin API\'s format', () => {
    const list = states.list([])
    expect(OriginStateList.parse({ items: list, next: null }).items).toEqual(list)
    expect(list.map(({ host, health, signatures }) => [host, health, signatures])).toEqual([
      ['registry.example.test', 'unknown', 'required'],
      ['*.corp.example', 'unknown', 'whenListed'],
    ])
  })

  it('an origin counts as failing while a list hangs, and for a minute after a late or failed list', async () => {
    const recorder = states.getRecorder('registry.example.test')
    const isFailingAfter = async (ms: number) => {
      await setImmediate()
      now += ms
      return states.isFailing('registry.example.test')
    }
    const late = Promise.withResolvers<void>()
    recorder.watchList(late.promise)
    expect([await isFailingAfter(2_000), await isFailingAfter(4_000)]).toEqual([false, true])
    late.resolve()
    expect(await isFailingAfter(1_000)).toBe(true)
    recorder.watchList(Promise.resolve())
    expect(await isFailingAfter(10_000)).toBe(false)
    recorder.watchList(Promise.reject(down))
    expect([await isFailingAfter(59_000), await isFailingAfter(2_000)]).toEqual([true, false])
  })

  it("one item's failed download does not make its origin count as failing", () => {
    states.getRecorder('registry.example.test').failed(down)
    expect(states.isFailing('registry.example.test')).toBe(false)
  })

  it('an origin is healthy after any response, even "not found"', () => {
    const recorder = states.getRecorder('registry.example.test')
    recorder.failed(new MirrorError('PROVIDER_NOT_FOUND', 'it is not there', { address: 'a/b/c' }))
    expect(registry()).toMatchObject({ health: 'well', lastAnswerAt: '2026-12-01T10:00:00.000Z', lastError: null })
  })

  it('an origin is failing after an outage, and keeps its last error after it recovers', () => {
    const recorder = states.getRecorder('registry.example.test')
    recorder.responded()
    now += 5_000
    recorder.failed(down)
    const lastError = { at: '2026-12-01T10:00:05.000Z', error: down.message, code: 'UPSTREAM_UNREACHABLE' }
    expect(registry()).toMatchObject({ health: 'failing', lastAnswerAt: '2026-12-01T10:00:00.000Z', lastError })
    now += 5_000
    recorder.responded()
    expect(registry()).toMatchObject({ health: 'well', lastAnswerAt: '2026-12-01T10:00:10.000Z', lastError })
  })

  it('a failing origin shows when it will be retried', () => {
    states.getRecorder('registry.example.test').failed(down)
    states.postpone('registry.example.test', now + 10_000)
    expect(registry()).toMatchObject({ health: 'failing', retryAt: '2026-12-01T10:00:10.000Z' })
    now += 10_000
    expect(registry()).toMatchObject({ health: 'failing', retryAt: null })
  })

  it('an origin is backing off until a rate limit ends, even if another request succeeds', () => {
    const recorder = states.getRecorder('registry.example.test')
    recorder.failed(limited)
    recorder.responded()
    expect(registry()).toMatchObject({ health: 'backingOff', retryAt: '2026-12-01T10:00:30.000Z' })
    now += 30_000
    expect(registry()).toMatchObject({ health: 'well', retryAt: null })
  })

  it("a shutdown or an internal error does not change an origin's health", () => {
    const recorder = states.getRecorder('registry.example.test')
    recorder.failed(new MirrorError('SHUTTING_DOWN', 'stopping', {}))
    recorder.failed(new MirrorError('JOB_CANCELLED', 'canceled', { job: '1' }))
    recorder.failed(new MirrorError('OVERLOADED', 'busy', { limit: 'memory' }))
    recorder.failed(new MirrorError('STORAGE_FULL', 'full', { operation: 'fetch' }))
    recorder.failed(new MirrorError('GIT_UNAVAILABLE', 'no git', { reason: 'killed' }))
    recorder.failed(new Error('a bug'))
    expect(registry()).toMatchObject({ health: 'unknown', lastError: null })
  })

  it('hosts that match one pattern share a health state, and unconfigured hosts are not tracked', () => {
    states.getRecorder('a.corp.example').responded()
    states.getRecorder('b.corp.example').failed(down)
    states.getRecorder('c.example').failed(down)
    states.postpone('c.example', now + 1_000)
    expect(states.list([]).map(({ host, health }) => [host, health])).toEqual([
      ['registry.example.test', 'unknown'],
      ['*.corp.example', 'failing'],
    ])
  })

  it('cached providers and modules are counted for each origin, by the host in their names', () => {
    const cached = [
      { name: 'registry.example.test/acme/widget 1.0.0 linux_amd64', kind: 'provider' },
      { name: 'registry.example.test/acme/widget 1.0.0 linux_arm64', kind: 'provider' },
      { name: 'a.corp.example/acme/widget 1.0.0 linux_amd64', kind: 'provider' },
      { name: 'b.corp.example/acme/vpc/aws 5.1.0', kind: 'module' },
      { name: 'not.configured.example/acme/vpc/aws 5.1.0', kind: 'module' },
    ] as const
    expect(states.list(cached).map(({ packages, modules }) => [packages, modules])).toEqual([
      [2, 0],
      [1, 1],
    ])
  })
})
