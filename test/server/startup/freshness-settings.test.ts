import { expect, test } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { withGraceForAge } from '../../../src/server/mirror/freshness.ts'
import { getFreshnessSettings } from '../../../src/server/startup/freshness-settings.ts'
import type { MirrorInfrastructure } from '../../../src/server/startup/infrastructure.ts'
import { parseHostname } from '../../../src/terraform/protocol/hostname.ts'

const PARENT = 'parent.url=https://parent.example.test/'

async function getTimes(set: string[], { isHanging = false } = {}) {
  const config = await loadConfig({ set, cwd: process.cwd(), env: {} })
  const sources = { parentOf: config.parent && (() => ({ isHanging })) }
  const parts = { config, sources, origins: { isFailing: () => false } } as unknown as MirrorInfrastructure
  return getFreshnessSettings(parts, parseHostname('registry.terraform.io'))
}

test.each([
  [[], { freshForMs: 5_000, notFoundForMs: 5_000 }],
  [['freshness.versions=5m'], { freshForMs: 300_000, notFoundForMs: 5_000 }],
  [['freshness.versions=1s', 'freshness.notFound=20s'], { freshForMs: 1_000, notFoundForMs: 20_000 }],
])('a parent shortens only the default lifetimes of lists and 404s: %j', async (set, lists) => {
  const { graceMs: _, ...usual } = await getTimes(set)
  expect(await getTimes([PARENT, ...set])).toMatchObject({ ...usual, lists })
})

test.each([0, Infinity])("a sidecar outwaits its parent's grace period, unless it hangs (age %d)", async (ageMs) => {
  const getGraceMs = async (...args: Parameters<typeof getTimes>) =>
    withGraceForAge(await getTimes(...args), ageMs).graceMs
  expect(await getGraceMs([PARENT])).toBeGreaterThan(await getGraceMs([]))
  expect(await getGraceMs([PARENT], { isHanging: true })).toBeLessThan(500)
})
