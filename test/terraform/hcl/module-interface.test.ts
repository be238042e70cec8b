import fc from 'fast-check'
import { expect, test } from 'vitest'
import { readModuleInterface } from '../../../src/terraform/hcl/module-interface.ts'

const read = (files: Record<string, string | undefined>) => readModuleInterface(new Map(Object.entries(files)))

test('module inputs and outputs are read from HCL and JSON, with overrides, required inputs first', () => {
  const { inputs, outputs, problems } = read({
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

test('invalid, oversized and deeply nested files are reported, and the list of inputs stays small', () => {
  const many = Array.from({ length: 5_000 }, (_, n) => `variable "v${n}" {}`).join('\n')
  const { inputs, problems } = read({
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

test("a variable's default is shown as HCL that parses back to the same value", () => {
  const defaultOf = (files: Record<string, string>) => read(files).inputs[0]?.default
  fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 3 }), (value) => {
      const shown = defaultOf({ 'a.tf.json': JSON.stringify({ variable: { x: { default: value } } }) })
      fc.pre(!shown?.includes('…'))
      expect(defaultOf({ 'a.tf': `variable "x" {\n  default = ${shown}\n}` })).toBe(shown)
    }),
  )
})

test('1,000 documented inputs are shown whole, and longer texts or many problems are cut with a note', () => {
  const blocks = (type: string, length: number) =>
    Array.from({ length: 1_000 }, (_, n) => `${type} "v${n}" { description = "${'x'.repeat(length)}" }`).join('\n')
  expect(read({ 'a.tf': blocks('variable', 400) })).toMatchObject({ inputs: { length: 1_000 }, problems: [] })
  expect(read({ 'a.tf': blocks('variable', 400).replaceAll('x', '&') }).inputs.length).toBeLessThan(300)
  const broken = Object.fromEntries(Array.from({ length: 30 }, (_, n) => [`b${n}.tf`, '{']))
  const files = { ...broken, 'in.tf': blocks('variable', 900), 'out.tf': blocks('output', 900) }
  const { inputs, outputs, problems } = read(files)
  expect(Math.max(inputs.length, outputs.length)).toBeLessThan(600)
  expect(problems.slice(10)).toEqual([
    '20 more problems are not shown.',
    `Only ${inputs.length} of 1000 inputs are shown, because their texts are too long.`,
    `Only ${outputs.length} of 1000 outputs are shown, because their texts are too long.`,
  ])
})
