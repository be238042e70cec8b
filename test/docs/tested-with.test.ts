import { existsSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { CLIENT_DIRECTORY, findClients } from '../clients.ts'
import { requires } from '../prerequisites.ts'

const at = (path: string) => new URL(`../../${path}`, import.meta.url)
const read = (path: string) => readFileSync(at(path), 'utf8')

/** Each as `Terraform 1.15`. */
const named = /^\| every CI run \| (.+) \|$/m.exec(read('docs/limits.md'))?.[1]?.split(', ')

test('docs/limits.md names the clients that CI installs', () => {
  const products: Readonly<Record<string, string>> = { terraform: 'Terraform', opentofu: 'OpenTofu' }
  const installed = [...read('test/install-clients.sh').matchAll(/\binstall (terraform|opentofu) (\d+\.\d+)/g)]
  expect(installed.length).toBeGreaterThan(1)
  for (const [, program = '', version] of installed) expect(named).toContain(`${products[program]} ${version}`)
})

test.runIf(CLIENT_DIRECTORY === undefined && requires('build/clients', existsSync(at('build/clients'))))(
  'docs/limits.md names the clients that this test run has, and no others',
  () => {
    const found = findClients().map(({ product, version }) => `${product} ${version.split('.', 2).join('.')}`)
    expect(new Set(named)).toEqual(new Set(found))
  },
)
