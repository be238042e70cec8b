import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { zipSync } from 'fflate'
import { expect, test } from 'vitest'
import { parse, stringify } from 'yaml'
import { freePorts } from '../fixtures/free-port.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { bufferBody } from '../fixtures/origin/reply.ts'
import { CURRENT_PLATFORM, formatHostBlock, terraformAvailable } from '../fixtures/terraform-cli.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

const [PUBLIC, PRIVATE, TOOLS] = ['registry.terraform.io', 'registry.acme.example', 'tools.acme.example']
const [DIRECTORY = '', CACHE = '', PUBLISH = '', WARM = '', OUT = ''] = readDocsCodeBlocks('moving.md', 'sh')
const SOURCES = { packed: PUBLIC, cached: PUBLIC, private: PRIVATE, mirrored: TOOLS }
const TOOL = 'tf.acme.example/team/tool'

const requires = (source: string) => `terraform {\n  required_providers {\n    it = { source = "${source}" }\n  }\n}\n`

test.runIf(terraformAvailable())('the guide moves providers in and out, and their lock files still work', async () => {
  await using directory = await createTempDirectory()
  await using origin = await startOrigin({ hosts: [PUBLIC, PRIVATE, TOOLS] })
  const at = (name: string) => join(directory.path, name)
  const machine = await SimulatedUserMachine.create(directory.path, { SSL_CERT_FILE: at('ca.pem') })
  await machine.write('acme-token', 'secret')
  await machine.write('ca.pem', origin.caPem)
  await machine.write('.terraformrc', origin.hosts.map((host) => formatHostBlock(host, origin.services(host))).join(''))
  for (const [name, host] of Object.entries(SOURCES)) {
    await origin.publish({ provider: `${host}/acme/${name}`, version: '1.0.0', platforms: [CURRENT_PLATFORM] })
    await machine.write(`infra/${name}/main.tf`, requires(`${host}/acme/${name}`))
  }
  await machine.write('infra/tool/main.tf', requires(TOOL))
  const calls = [...Object.keys(SOURCES), 'tool'].map((name) => `module "${name}" { source = "./${name}" }\n`)
  await machine.write('infra/main.tf', calls.join(''))
  await machine.write(`.terraform.d/plugins/${TOOL}/1.0.0/${CURRENT_PLATFORM}/terraform-provider-tool`, 'tool')
  await machine.run(`mkdir .terraform.d/plugin-cache zips in-house
    terraform -chdir=infra init
    terraform -chdir=infra/packed providers mirror ~/providers
    terraform -chdir=infra/mirrored providers mirror ~/old
    TF_PLUGIN_CACHE_DIR=~/.terraform.d/plugin-cache terraform -chdir=infra/cached init
    rm -r infra/.terraform .terraform.d/plugins`)
  const zip = zipSync({ 'terraform-provider-tool': Buffer.from('tool') }, { os: 3, attrs: 0o100755 << 16 })
  await writeFile(at(`zips/terraform-provider-tool_1.0.0_${CURRENT_PLATFORM}.zip`), zip)
  for (const name of ['index.json', '1.0.0.json', `terraform-provider-mirrored_1.0.0_${CURRENT_PLATFORM}.zip`]) {
    const path = `old/${TOOLS}/acme/mirrored/${name}`
    origin.page(TOOLS, `/${path}`, { status: 200, headers: {}, body: bufferBody(await readFile(at(path))) })
  }

  const [port, adminPort] = await freePorts(2)
  const { origins } = parse(readDocsCodeBlocks('moving.md', 'yaml').join(''))
  for (const host of Object.keys(origins)) origins[host] = { ...origins[host], address: origin.address }
  origins[TOOLS].networkMirror = `${origin.url(TOOLS)}old/`
  origins['tf.acme.example'] = { filesystem: './in-house' }
  const listeners = { listen: { port }, admin: { listen: { port: adminPort } } }
  await machine.write('config.yaml', stringify({ ...listeners, origins, upstream: { caFile: at('ca.pem') } }))
  await using _ = await machine.serve('terramirror serve')
  expect(await machine.run(DIRECTORY)).toContain('1 imported')
  expect(await machine.run(CACHE)).toContain(`${PUBLIC}/acme/cached 1.0.0 ${CURRENT_PLATFORM}`)
  await machine.run(PUBLISH + WARM)

  await origin.stop()
  const url = `https://localhost:${port}/providers/`
  await machine.write('.terraformrc', `provider_installation {\n  network_mirror { url = "${url}" }\n}\n`)
  const init = 'terraform -chdir=infra init -lockfile=readonly; rm -r infra/.terraform'
  await machine.run(init, { SSL_CERT_FILE: at('data/trust/ca.pem') })
  expect(await machine.run(OUT)).toContain('exported 5 archives')
})
