import { expect, it } from 'vitest'
import { scanRequirements } from './scan-fixture.ts'

it.each(['null.second', 'null', 'true.a'])(
  'provider = %s is read as a provider reference, not as a keyword',
  async (reference) => {
    const needs = await scanRequirements({ 'main.tf': `resource "x_y" "z" {\n  provider = ${reference}\n}\n` })
    expect([needs.problems, needs.providers.map(({ source }) => source.type)]).toEqual([[], reference.split('.', 1)])
  },
)

it.each([
  ['module.a["x_y"].module.b.aws_s3.c', [], ['aws']],
  ['"module.a.aws_s3.c[\\"x.y\\"]"', [], ['aws']],
  ['resource.aws_s3.c[0]', ['aws'], ['aws']],
  ['google_disk.declared', [], ['google']],
])('an import block with to = %s requires the providers %j in Terraform, and %j in OpenTofu', async (to, ...added) => {
  const files = { 'main.tf': `import {\n  to = ${to}\n}\nresource "google_disk" "declared" {\n  provider = beta\n}\n` }
  for (const [n, client] of (['terraform', 'tofu'] as const).entries()) {
    const { providers } = await scanRequirements(files, '', client)
    expect(providers.map(({ source }) => source.type)).toEqual(['beta', ...(added[n] ?? [])])
  }
})
