import fc from 'fast-check'
import { expect, test } from 'vitest'
import { readTomlValues } from '../../../src/terraform/protocol/toml-values.ts'
import { parseVersionPinFile, redactVersionPinFile } from '../../../src/terraform/protocol/version-files.ts'

const SYNTAX = ['\n', '\r\n', ' ', '#', '=', ',', '.', '[', ']', '{', '}', '"', "'", '"""', "'''", '\\', '[tools]']
const soup = fc.string({ unit: fc.constantFrom(...SYNTAX, 'terraform', 'terraform = "0.1.0"', 'secret') })
/** A string in each of TOML's four forms, whose content looks like TOML. */
const string = fc.oneof(
  soup.map((text) => JSON.stringify(text)),
  soup.map((text) => `'${text.replaceAll(/['\r\n]/g, '')}'`),
  soup.map((text) => `"""${text.replaceAll(/["\\]/g, '\\$&')}"""`),
  soup.map((text) => `'''${text.replaceAll(/'+/g, "'")}'''`),
)
const { value } = fc.letrec<{ value: string }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    string,
    fc.array(tie('value'), { maxLength: 3 }).map((items) => `[\n${items.join(', # ]\n')}]`),
    tie('value').map((item) => `{ tools.terraform = ${item} }`),
  ),
}))

test('other values in mise.toml do not affect the pinned version, and are not sent to the mirror', () => {
  fc.assert(
    fc.property(value, value, (before, after) => {
      const start = `[env]\nterraform = ${before}\n[tools]\nnode = ${after}\n`
      const content = `${start}terraform = "1.9.8"\n[tasks]\nopentofu = ${after}\n`
      const pins = [{ program: { name: 'terraform' }, text: '1.9.8', line: start.split('\n').length }]
      const redacted = redactVersionPinFile('mise.toml', content)
      for (const text of [content, redacted]) expect(parseVersionPinFile('mise.toml', text)).toMatchObject(pins)
      expect(redacted).not.toContain('secret')
    }),
  )
})

test('invalid TOML causes no error, and every reported line number exists', () => {
  fc.assert(
    fc.property(soup, (content) => {
      for (const { line } of readTomlValues(content)) expect(line).toBeLessThanOrEqual(content.split('\n').length)
    }),
  )
})
