import { test } from 'vitest'
import { spawnMirror } from '../fixtures/mirror-fixture.ts'
import { PROGRAM } from '../programs.ts'
import { NO_UPSTREAM_ORIGIN } from '../server/in-house/in-house-fixture.ts'
import { expectInstallsThroughMirror } from './install-through-mirror.ts'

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
