import fc from 'fast-check'
import { expect, test } from 'vitest'
import { readModuleInterface } from '../../../src/terraform/hcl/module-interface.ts'

const read = (files: Record<string, string | undefined>) => readModuleInterface(new Map(Object.entries(files)))

test('module inputs and outputs are read from HCL and JSON, with overrides, required inputs first', async () => {
  const { inputs, outputs, problems } = await read({
    'a_override.tf': 'variable "zones" { default = ["b"] }',
    'variables.tf': `variable "zones" {
  description = <<-EOT
    Where it runs.
  EOT
  type    = list(string)
  default = []
}
variable "rules" {
  type    = map(object({ port = optional(number, -1), description = string }))
  default = null
}
variable "password" {
  sensitive = true
  default   = "hunter2"
}`,
    'more.tf.json':
      '{ "variable": { "vpc": { "type": "set(string)" } }, "output": { "id": { "value": 1, "sensitive": true } } }',
    '.hidden.tf': 'variable "hidden" {}',
  })
  expect(inputs.map((input) => [input.name, input.type, input.default, input.description])).toEqual([
    ['vpc', 'set(string)', undefined, ''],
    ['password', 'any', '(sensitive)', ''],
    ['rules', 'map(object({\n  port = optional(number, -1)\n  description = string\n}))', 'null', ''],
    ['zones', 'list(string)', '["b"]', 'Where it runs.'],
  ])
  expect([outputs, problems]).toEqual([[{ name: 'id', description: '', isSensitive: true }], []])
})

test('invalid, oversized and deeply nested files are reported, and the list of inputs stays small', async () => {
  const many = Array.from({ length: 5_000 }, (_, n) => `variable "v${n}" {}`).join('\n')
  const { inputs, problems } = await read({
    'a.tf': `variable "long" { default = [${'1,'.repeat(400_000)}] }`,
    'b.tf': 'variable "x" {',
    'c.tf': undefined,
    'd.tf': `variable "deep" { default = ${'['.repeat(100_000)} }`,
    'e.tf': many,
    'f.tf': '#'.repeat(1_000_000),
    'g.tf': '#'.repeat(1_000_000),
  })
  expect(problems.map((text) => text.slice(0, 9))).toEqual([
    'b.tf:1 ca',
    'c.tf was ',
    'd.tf cann',
    'Only 1000',
    'g.tf was ',
  ])
  expect(JSON.stringify(inputs).length).toBeLessThan(100_000)
})

test("a variable's default is shown as HCL that parses back to the same value", async () => {
  const defaultOf = async (files: Record<string, string>) => (await read(files)).inputs[0]?.default
  await fc.assert(
    fc.asyncProperty(fc.jsonValue({ maxDepth: 3 }), async (value) => {
      const shown = await defaultOf({ 'a.tf.json': JSON.stringify({ variable: { x: { default: value } } }) })
      fc.pre(!shown?.includes('…'))
      expect(await defaultOf({ 'a.tf': `variable "x" {\n  default = ${shown}\n}` })).toBe(shown)
    }),
  )
})
