import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startMirror } from '../fixtures/mirror-fixture.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { startSidecarOf } from '../fixtures/sidecar.ts'
import { hasPrograms } from '../prerequisites.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

const REGISTRY = 'registry.terraform.io'
const EXAMPLE_URL = 'https://mirror.example.com/'

test.runIf(hasPrograms('curl')).each([
  ['a rejected archive', { wrongBytes: true }, /has SHA-256 .* is published.*CHECKSUM_MISMATCH/],
  ['a failing download host', { status: 500 }, /\.zip returned status 500/],
] as const)(
  'the curl command in docs/troubleshooting.md shows the cause of %s, at a mirror and at a sidecar',
  async (_, fault, cause) => {
    const command = readDocsCodeBlocks('troubleshooting.md', 'sh').find((block) => block.includes('archive.zip')) ?? ''
    expect(command).toContain(EXAMPLE_URL)
    await using origin = await startOrigin({ hosts: [REGISTRY] })
    await origin.publish({ provider: 'hashicorp/aws', version: '5.100.0' })
    origin.fault({ kind: 'archive' }, fault)
    await using mirror = await startMirror({ origin, config: { upstream: { retries: 0 } } })
    await using sidecar = await startSidecarOf(mirror, REGISTRY)
    await using home = await createTempDirectory()
    const caFile = join(home.path, 'ca.pem')
    await writeFile(caFile, `${mirror.caPem}\n${sidecar.caPem}`)
    const machine = await SimulatedUserMachine.create(home.path, { CURL_CA_BUNDLE: caFile })
    for (const { url } of [mirror, sidecar]) {
      // 22 is curl's exit code for an HTTP error.
      const output = await machine.run(`${command.trim().replace(EXAMPLE_URL, url)} || test $? = 22`)
      expect(output).toMatch(cause)
    }
  },
)
