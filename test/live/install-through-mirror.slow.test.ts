import { test } from 'vitest'
import { getClientCommandName } from '../client/laptop.ts'
import { sampleClients } from '../clients.ts'
import { spawnMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { jsonReply } from '../fixtures/origin/reply.ts'
import { publishModuleFiles } from '../fixtures/origin/sample-modules.ts'
import { startReleaseSite } from '../fixtures/release-site.ts'
import { terraformAvailable } from '../fixtures/terraform-cli.ts'
import { PROGRAM, shellQuote } from '../programs.ts'
import {
  AGE_POLICY,
  expectInstallsThroughMirror,
  expectReleaseDates,
  MODULE_VERSIONS,
  PROGRAM_VERSIONS,
  PROVIDER_VERSIONS,
  REGISTRY_BY_CLIENT,
} from './install-through-mirror.ts'

const LAST_MONTH = new Date(Date.now() - 30 * 86_400_000)
const MODULE_FILES = {
  'main.tf': 'variable "base_cidr_block" { default = "" }\nvariable "networks" { default = [] }\n',
}

test.runIf(terraformAvailable()).each(sampleClients())(
  'the steps of test:live pass against test servers with $name',
  async (client) => {
    const name = getClientCommandName(client)
    const host = REGISTRY_BY_CLIENT[name]
    await using origin = await startOrigin({ hosts: [host] })
    for (const [provider, version] of Object.entries(PROVIDER_VERSIONS)) await origin.publish({ provider, version })
    for (const [module, version] of Object.entries(MODULE_VERSIONS)) {
      publishModuleFiles(origin, module, version, MODULE_FILES)
      origin.page(host, `/v1/modules/${module}/${version}`, jsonReply(200, { published_at: LAST_MONTH }))
    }

    await using site = await startReleaseSite()
    // Packing the real client would take seconds, and its version may differ.
    const script = `#!/bin/sh\n[ "$1" = --version ] && exec echo ${PROGRAM_VERSIONS[name]}\nexec ${shellQuote(client.program)} "$@"\n`
    await site.publish(name, PROGRAM_VERSIONS[name], { executable: Buffer.from(script) })
    await site.publish('terragrunt', PROGRAM_VERSIONS.terragrunt)

    await using mirror = await spawnMirror({ origin, program: PROGRAM, config: { programs: site.programs } })
    await expectInstallsThroughMirror(mirror, name, site.env)
    await using cautious = await startMirror({ origin, config: { policy: AGE_POLICY } })
    await expectReleaseDates(cautious, name)
  },
)
