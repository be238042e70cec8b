import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseCliConfig } from '../../../../src/terraform/hcl/cli-config/cli-config.ts'
import {
  createHcl1Argument,
  createHcl1Block,
  formatHcl1,
} from '../../../../src/terraform/hcl/cli-config/hcl1-format.ts'
import { parseHcl1 } from '../../../../src/terraform/hcl/cli-config/hcl1-syntax.ts'

test('any string survives formatting and parsing as HCL 1', () => {
  const text = fc.string({
    unit: fc.oneof(
      fc.constantFrom('$', '{', '}', '"', '\\', '\n', '\r', '\t'),
      fc.string({ unit: 'grapheme', minLength: 1, maxLength: 1 }),
    ),
  })
  const property = fc.property(text, text, (label, token) => {
    const written = formatHcl1([createHcl1Block(['credentials', label], [createHcl1Argument('token', token)])])
    expect(parseCliConfig(written, 'terraform').credentials).toMatchObject([{ label, token }])
  })
  fc.assert(property, { seed: 1 })
})

test('a CLI configuration in JSON keeps its meaning when formatted as HCL 1', () => {
  const json = JSON.stringify({
    plugin_cache_dir: 'C:\\plugins',
    disable_checkpoint: true,
    credentials: { 'a.example': { token: 'one' }, 'b.example': { token: 'two' } },
    host: { 'a.example': { services: { 'tfe.v2': '/api/' } } },
    provider_installation: { direct: [{ exclude: ['a/b'] }], filesystem_mirror: [{ path: '/p' }] },
  })
  const meaning = (text: string) =>
    JSON.stringify(parseCliConfig(text, 'terraform'), (key, value) => {
      if (key === 'line') return 0
      return value instanceof Map ? [...value] : value
    })
  expect(meaning(formatHcl1(parseHcl1(json).root.items))).toBe(meaning(json))
})
