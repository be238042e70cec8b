import { test } from 'vitest'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { PROGRAM } from '../programs.ts'
import { NO_UPSTREAM_ORIGIN } from '../server/in-house/in-house-fixture.ts'
import {
  AGE_POLICY,
  expectInstallsThroughMirror,
  expectReleaseDates,
  REGISTRY_BY_CLIENT,
} from './install-through-mirror.ts'

test.each(['terraform', 'tofu'] as const)(
  '%s, providers and modules install through a mirror from the public sites',
  async (client) => {
    const config = { origins: { 'registry.terraform.io': {}, 'registry.opentofu.org': {} }, programs: {} }
    // Only a mirror with an explicit `program` trusts the public CAs.
    await using mirror = await spawnMirror({ origin: NO_UPSTREAM_ORIGIN, program: PROGRAM, config })
    await expectInstallsThroughMirror(mirror, client)
  },
  600_000,
)

test.each(['terraform', 'tofu'] as const)(
  'minimumAge holds back an old module only if the registry of %s has its release date',
  async (client) => {
    const config = { origins: { [REGISTRY_BY_CLIENT[client]]: {} }, policy: AGE_POLICY }
    await using mirror = await spawnMirror({ origin: NO_UPSTREAM_ORIGIN, program: PROGRAM, config })
    await expectReleaseDates(mirror, client)
  },
  120_000,
)
