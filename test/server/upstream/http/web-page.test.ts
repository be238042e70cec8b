import { gzipSync } from 'node:zlib'
import fc from 'fast-check'
import { zipSync } from 'fflate'
import { expect, test } from 'vitest'
import { isWebPage } from '../../../../src/server/upstream/http/web-page.ts'

const mediaType = fc.constantFrom('', 'text/html', 'text/plain', 'application/json', 'application/zip')
const markup = fc.string({ unit: 'grapheme', size: 'large' }).map((text) => `<${text}`)

test('markup is a web page, whatever its media type', () => {
  fc.assert(
    fc.property(fc.constantFrom('', '\r\n\t ', '\ufeff'), markup, mediaType, (start, text, type) => {
      expect(isWebPage(Buffer.from(start + text), type)).toBe(true)
    }),
  )
})

test('an archive of markup is not a web page, whatever its media type', () => {
  fc.assert(
    fc.property(markup, mediaType, (text, type) => {
      const file = Buffer.from(text)
      const tarHeader = Buffer.concat([file.subarray(0, 100)], 512)
      for (const archive of [zipSync({ file }, { level: 0 }), gzipSync(file), tarHeader])
        expect(isWebPage(Buffer.from(archive), type)).toBe(false)
    }),
  )
})
