import fc from 'fast-check'
import { expect, it } from 'vitest'
import { readFileDeclarations } from '../../../src/terraform/hcl/configuration-file.ts'
import { parseHcl } from '../../../src/terraform/hcl/hcl-syntax.ts'
import { TerragruntGeneratedHclPruner } from '../../../src/terraform/hcl/terragrunt/generated-hcl-filter.ts'
import { expandInterpolationMarkers } from './scan-fixture.ts'

const marks = fc.array(
  fc.constantFrom('{', '}', '(', ']', '#', '//', '/*', '=', '<<E', ' ', 'version', '\\"', '\\\\', '$#{'),
)
const noise = marks.map((each) => each.join(' '))
const { value } = fc.letrec<{ value: string }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    noise.map((text) => `"${text}"`),
    noise.map((text) => `(<<-E\n"${text}\n  E\n)`),
    tie('value').map((inner) => `"#{${inner}}"`),
    tie('value').map((inner) => `{\nversion = ${inner}\n}`),
    tie('value').map((inner) => `[\n${inner}, ${inner} == 1]`),
  ),
}))
const line = fc.oneof(
  fc.tuple(fc.constantFrom('', 'nested {\n'), value).map(([nested, text]) => `${nested}x = ${text}${nested && '\n}'}`),
  noise.map((text) => `# "${text}`),
  noise.map((text) => `/* "${text}\n*/`),
)
const head = fc.constantFrom('provider "a"', 'resource "b_x" "y"', 'module "c"', 'output "d"', 'locals', 'terraform')
const file = fc
  .array(fc.tuple(head, line))
  .map((blocks) => blocks.map(([type, text]) => `${type} {\n${text}\nversion = "1.0.0"\n}\n`).join(''))

it('reducing a generated file to its outline preserves its declarations and their line numbers', () => {
  fc.assert(
    fc.property(file, (written) => {
      const { text = '' } = expandInterpolationMarkers({ text: written })
      const outline = new TerragruntGeneratedHclPruner()
      for (const chunk of text.split(/(?<=\n)/)) outline.append(chunk)
      expect(readFileDeclarations(outline.parse())).toEqual(readFileDeclarations(parseHcl(text)))
    }),
  )
})
