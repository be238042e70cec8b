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
  const usual = await getTimes(set)
  expect(await getTimes([PARENT, ...set])).toMatchObject({ ...usual, lists })
})

test("an origin's freshness.versions changes no other lifetime", async () => {
  const times = await getTimes(['origins.registry.terraform.io.freshness.versions=10s'])
  expect(times).toEqual({ ...(await getTimes([])), versionsForMs: 10_000 })
})

test.each([0, Infinity])('cached metadata of age %d hardly waits for a parent that hangs', async (ageMs) => {
  expect(withGraceForAge(await getTimes([PARENT], { isHanging: true }), ageMs).graceMs).toBeLessThan(500)
})
