import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { getClientCommandName } from '../client/laptop.ts'
import { sampleClients } from '../clients.ts'
import { spawnMirror, startMirror } from '../fixtures/mirror-fixture.ts'
import { bufferBody, fileReply, jsonReply } from '../fixtures/origin/reply.ts'
import { findRecordedHeaders, PUBLIC_HOSTS, PublicSites } from '../fixtures/public-sites.ts'
import { startReleaseSite, type TestReleaseSite } from '../fixtures/release-site.ts'
import { terraformAvailable } from '../fixtures/terraform-cli.ts'
import { hasPrograms } from '../prerequisites.ts'
import { PROGRAM, shellQuote } from '../programs.ts'
import { RUNS_REPETITIONS } from '../repetitions.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { hasSharedData } from '../shared-data.ts'
import { readJsonTestVector } from '../terraform/protocol/vectors.ts'
import {
  AGE_POLICY,
  expectInstallsThroughMirror,
  expectReleaseDates,
  MODULE_VERSIONS,
  PROGRAM_VERSIONS,
  PROVIDER_VERSIONS,
} from './install-through-mirror.ts'

const LATEST = '1.99.0'
const MODULE_FILES = {
  'main.tf': 'variable "base_cidr_block" { default = "" }\nvariable "networks" { default = [] }\n',
}

const CLIENTS = RUNS_REPETITIONS ? sampleClients() : sampleClients().slice(-1)

test.runIf(terraformAvailable() && hasPrograms('git') && hasSharedData('vectors')).each(CLIENTS)(
  'the steps of test:live pass with $name at stand-ins that have the real names and the recorded headers',
  async (client) => {
    const name = getClientCommandName(client)
    await using sites = await PublicSites.start()
    sites.headersFor = findRecordedHeaders
    for (const [provider, version] of Object.entries(PROVIDER_VERSIONS)) await sites.publishProvider(provider, version)
    await publishModules(sites)

    await using directory = await createTempDirectory()
    const calls = join(directory.path, 'calls')
    await using releases = await startReleaseSite()
    for (const version of [PROGRAM_VERSIONS[name], LATEST]) {
      // Packing the real client would take seconds, and its version may differ.
      const script = `#!/bin/sh
        [ "$1" = --version ] && exec echo ${version}
        echo ${version} "$1" >>${shellQuote(calls)}
        exec ${shellQuote(client.program)} "$@"`
      await releases.publish(name, version, { executable: Buffer.from(script) })
    }
    await releases.publish('terragrunt', PROGRAM_VERSIONS.terragrunt)
    await serveAtVendors(releases, sites)

    const programs = Object.fromEntries(Object.entries(releases.programs).map(([each, { keys }]) => [each, { keys }]))
    await using mirror = await spawnMirror({ ...sites.mirrorOptions({ programs }), program: PROGRAM })
    await expectInstallsThroughMirror(mirror, name, releases.env)
    expect((await readFile(calls, 'utf8')).split('\n')).toEqual(
      expect.arrayContaining([`${PROGRAM_VERSIONS[name]} init`, `${LATEST} init`]),
    )
    await using cautious = await startMirror(sites.mirrorOptions({ policy: AGE_POLICY }))
    await expectReleaseDates(cautious, name)
  },
)

/** Terraform's registry has a date in a version's details. OpenTofu's has no details, and one date for old versions. */
async function publishModules(sites: PublicSites): Promise<void> {
  const recorded = readJsonTestVector('responses/registry.terraform.io/module_consul_aws_0.3.8.json.gz') as object
  expect(recorded).toHaveProperty('published_at')
  // The recorded date would become older than the largest minimum age.
  const details = { ...recorded, published_at: new Date(Date.now() - 1_800 * 86_400_000) }
  for (const [module, version] of Object.entries(MODULE_VERSIONS)) {
    await sites.publishModule(module, version, MODULE_FILES)
    const base = `/v1/modules/${module}/`
    sites.origin.page(PUBLIC_HOSTS.terraform, base + version, jsonReply(200, { ...details, version }))
    const versions = [{ version, discovered: '2026-04-21T00:00:00Z' }]
    sites.origin.page(PUBLIC_HOSTS.tofu, `${base}versions`, jsonReply(200, { modules: [{ versions }] }))
  }
}

/** Serves the programs' files and version lists where a mirror looks for them by default. */
async function serveAtVendors({ files }: TestReleaseSite, sites: PublicSites): Promise<void> {
  for (const [location, file] of files) {
    const [, site, path] = /^\/releases\/([^/]+)(.*)/.exec(location) ?? []
    if (site === undefined || path === undefined || typeof file === 'number') continue
    const host = site === PUBLIC_HOSTS.github ? PUBLIC_HOSTS.assets : site
    sites.origin.page(host, path, fileReply(bufferBody(file), path))
  }
  const versions = [{ id: LATEST }, { id: PROGRAM_VERSIONS.tofu }]
  sites.origin.page('get.opentofu.org', '/tofu/api.json', jsonReply(200, { versions }))
  await sites.publishRepository('gruntwork-io/terragrunt', [`v${PROGRAM_VERSIONS.terragrunt}`], { 'main.go': '' })
}
