import fc from 'fast-check'
import { expect, test } from 'vitest'
import { redactErrorBody } from '../../../../src/server/upstream/http/error-body.ts'

const texts = fc.string({ unit: fc.constantFrom(...'uU0f/\\"+&\né😀'), maxLength: 30 })
const secrets = texts.map((rest) => `Zq7K${rest}`)

const escapeAll = (text: string) =>
  text.replaceAll(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
const encoders = fc.constantFrom<(text: string) => string>(
  (text) => JSON.stringify(text),
  (text) => JSON.stringify(text).replaceAll('/', '\\/'),
  (text) => `"${escapeAll(text)}"`,
)

test('redaction changes only the secret in JSON, however that is escaped', () => {
  const property = fc.property(secrets, texts, encoders, (secret, other, encode) => {
    const body = encode(`${other} ${secret} ${other}`)
    expect(JSON.parse(redactErrorBody(body, [secret]))).toBe(`${other} (redacted) ${other}`)
  })
  fc.assert(property, { numRuns: 1_000 })
})

test('a host cannot learn from redaction whether it has guessed a part of a secret', () => {
  const token = 'Zq7Kx9Wm2Rv8Lp4N'
  for (let length = 1; length < token.length; length += 1)
    for (const guess of [token.slice(0, length), token.slice(length)])
      expect(redactErrorBody(guess, [token])).toBe(guess)
})

test('a secret that contains another one is hidden whole', () => {
  expect(redactErrorBody('bad Zq7Kx9Wm', ['', 'x', 'Zq7Kx9Wm'])).toBe('bad (redacted)')
})
