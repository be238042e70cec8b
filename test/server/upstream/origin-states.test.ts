import { beforeEach, describe, expect, it } from 'vitest'
import { OriginList } from '../../../src/admin-api/stock.ts'
import { MirrorError } from '../../../src/base/errors.ts'
import { OriginStates } from '../../../src/server/upstream/origin-states.ts'
import { findOriginKey } from '../../../src/terraform/protocol/origin-key.ts'

const origins = {
  'registry.example.test': { verification: { signatures: 'required' as const } },
  '*.corp.example': { verification: { signatures: 'whenListed' as const } },
}
const place = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/v1/' }
const down = new MirrorError('UPSTREAM_UNREACHABLE', 'Cannot read https://registry.example.test/v1/: refused', place)
const limited = new MirrorError('UPSTREAM_RATE_LIMITED', 'it limits our requests', {
  ...place,
  upstreamStatus: 429,
  retryAfterMs: 30_000,
})

let now: number
let states: OriginStates

beforeEach(() => {
  now = Date.parse('2026-12-01T10:00:00Z')
  const keys = Object.keys(origins)
  states = new OriginStates({ origins, keyOf: (hostname) => findOriginKey(keys, hostname), now: () => now })
})

const registry = () => states.list([])[0]

describe('the state of an origin', () => {
  it('is known from the start for each configured host or pattern, and is as the admin API promises', () => {
    const list = states.list([])
    expect(OriginList.parse({ items: list, next: null }).items).toEqual(list)
    expect(list.map(({ host, health, signatures }) => [host, health, signatures])).toEqual([
      ['registry.example.test', 'unknown', 'required'],
      ['*.corp.example', 'unknown', 'whenListed'],
    ])
  })

  it('is well after an answer, even if that says that something does not exist', () => {
    const watch = states.watch('registry.example.test')
    watch.failed(new MirrorError('PROVIDER_NOT_FOUND', 'it is not there', { address: 'a/b/c' }))
    expect(registry()).toMatchObject({ health: 'well', lastAnswerAt: '2026-12-01T10:00:00.000Z', lastError: null })
  })

  it('is failing after an outage, and keeps the error after it has recovered', () => {
    const watch = states.watch('registry.example.test')
    watch.answered()
    now += 5_000
    watch.failed(down)
    const lastError = { at: '2026-12-01T10:00:05.000Z', error: down.message, code: 'UPSTREAM_UNREACHABLE' }
    expect(registry()).toMatchObject({ health: 'failing', lastAnswerAt: '2026-12-01T10:00:00.000Z', lastError })
    now += 5_000
    watch.answered()
    expect(registry()).toMatchObject({ health: 'well', lastAnswerAt: '2026-12-01T10:00:10.000Z', lastError })
  })

  it('says when a failed origin is asked again', () => {
    states.watch('registry.example.test').failed(down)
    states.postpone('registry.example.test', now + 10_000)
    expect(registry()).toMatchObject({ health: 'failing', retryAt: '2026-12-01T10:00:10.000Z' })
    now += 10_000
    expect(registry()).toMatchObject({ health: 'failing', retryAt: null })
  })

  it('is backing off while a host limits us, although another host answers', () => {
    const watch = states.watch('registry.example.test')
    watch.failed(limited)
    watch.answered()
    expect(registry()).toMatchObject({ health: 'backingOff', retryAt: '2026-12-01T10:00:30.000Z' })
    now += 30_000
    expect(registry()).toMatchObject({ health: 'well', retryAt: null })
  })

  it('does not change when the mirror stops or has an internal error', () => {
    const watch = states.watch('registry.example.test')
    watch.failed(new MirrorError('SHUTTING_DOWN', 'stopping', {}))
    watch.failed(new Error('a bug'))
    expect(registry()).toMatchObject({ health: 'unknown', lastError: null })
  })

  it('is shared by all hosts of a pattern; hosts that are not configured have none', () => {
    states.watch('a.corp.example').answered()
    states.watch('b.corp.example').failed(down)
    states.watch('c.example').failed(down)
    states.postpone('c.example', now + 1_000)
    expect(states.list([]).map(({ host, health }) => [host, health])).toEqual([
      ['registry.example.test', 'unknown'],
      ['*.corp.example', 'failing'],
    ])
  })

  it('counts its cached items by the host in their names', () => {
    const held = [
      { name: 'registry.example.test/acme/widget 1.0.0 linux_amd64', kind: 'provider' },
      { name: 'registry.example.test/acme/widget 1.0.0 linux_arm64', kind: 'provider' },
      { name: 'a.corp.example/acme/widget 1.0.0 linux_amd64', kind: 'provider' },
      { name: 'b.corp.example/acme/vpc/aws 5.1.0', kind: 'module' },
      { name: 'not.configured.example/acme/vpc/aws 5.1.0', kind: 'module' },
    ] as const
    expect(states.list(held).map(({ packages, modules }) => [packages, modules])).toEqual([
      [2, 0],
      [1, 1],
    ])
  })
})
