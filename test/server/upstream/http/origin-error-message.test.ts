import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { extractOriginErrorMessage } from '../../../../src/server/upstream/http/origin-error-message.ts'
import { measureCpuMs } from '../../../terraform/protocol/parser-assertions.ts'

function fromJson(document: unknown): string | undefined {
  return extractOriginErrorMessage(Buffer.from(JSON.stringify(document)), 'json')
}

describe("extracting the message from an origin's error response", () => {
  it.each([
    [{ errors: ['Not Found', 7, 'no key'] }, 'Not Found; no key'],
    [{ message: 'a\n\tb\u0000c' }, 'a b c'],
    [{ error: 'see HTTPS://user:pw@x.example/a?token=1#f now' }, 'see https://x.example/a now'],
    [
      { message: 'git+https://u:p@x.example/?q and https://y.example/?q' },
      'git+https://x.example/ and https://y.example/',
    ],
    [{ message: 'Blocked: /a.zip?X-Amz-Signature=1&token=2 (why?)' }, 'Blocked: /a.zip (why?)'],
    [{ message: 'Cannot GET /ci:pw@x.example/a.zip' }, 'Cannot GET …@x.example/a.zip'],
    [{ message: 'bad link https:/ci:pw@x.example, ask me@x.example' }, 'bad link …@x.example, ask me@x.example'],
    [{ message: ' ' }, undefined],
    [{ detail: 'x' }, undefined],
    [null, undefined],
  ])('turns the error body %j into one line without secrets: %j', (document, text) => {
    expect(fromJson(document)).toBe(text)
  })

  it('never throws, and returns at most 200 characters for any body', () => {
    const bytes = fc.oneof(
      fc.uint8Array(),
      fc.jsonValue().map((json) => Buffer.from(JSON.stringify(json))),
      fc.oneof(fc.string(), fc.webUrl()).map((message) => Buffer.from(JSON.stringify({ message }))),
    )
    fc.assert(
      fc.property(bytes, fc.constantFrom('json' as const, 'text' as const), (body, format) => {
        const text = extractOriginErrorMessage(Buffer.from(body), format)
        expect(text === undefined || (text.length > 0 && text.length <= 200)).toBe(true)
      }),
      { numRuns: 500 },
    )
  })

  it.each(['a', 'a:', 'a://', 'a://b ', ' ', '\u0000', '://', 'https://', '/', '=/', '/?'])(
    'handles an error body with a megabyte of %j quickly',
    (unit) => {
      const text = unit.repeat(1e6 / unit.length)
      expect(measureCpuMs(() => fromJson({ message: text }))).toBeLessThan(2_000)
      expect(measureCpuMs(() => extractOriginErrorMessage(Buffer.from(text), 'text'))).toBeLessThan(2_000)
    },
  )
})
