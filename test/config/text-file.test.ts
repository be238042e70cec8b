import { describe, expect, it } from 'vitest'
import { decodeTextFileOrProblem } from '../../src/base/files/text-file.ts'

const utf8 = (text: string) => new TextEncoder().encode(text)

describe('a text file', () => {
  it('a text file is decoded as UTF-8, without its byte order mark', () => {
    expect(decodeTextFileOrProblem(utf8('listen: { port: 1 } # Größe\n'))).toEqual({
      text: 'listen: { port: 1 } # Größe\n',
      hasByteOrderMark: false,
    })
    expect(decodeTextFileOrProblem(utf8('\ufeffmode: sealed'))).toEqual({
      text: 'mode: sealed',
      hasByteOrderMark: true,
    })
    expect(decodeTextFileOrProblem(utf8(''))).toEqual({ text: '', hasByteOrderMark: false })
  })

  const utf16 = Buffer.from('mode: sealed\n', 'utf16le')
  it.each([
    ['UTF-16 with a byte order mark', Buffer.from('\ufeffmode: sealed\n', 'utf16le'), /UTF-16; save it as UTF-8/],
    ['UTF-16 without a byte order mark', utf16, /UTF-16/],
    ['big-endian UTF-16', Buffer.from(utf16).swap16(), /UTF-16/],
    ['a web page', utf8('\n<!DOCTYPE html>\n<html lang="en">'), /web page/],
    ['a gzip archive', Uint8Array.of(0x1f, 0x8b, 8, 0), /gzip archive/],
    ['a zip archive', Buffer.from('PK\u0003\u0004\u0014'), /zip archive/],
    ['a binary file', Uint8Array.of(0x7f, 0x45, 0x4c, 0x46, 0, 1), /binary file/],
  ])('a file that is %s is rejected, and the problem names its format', (_kind, bytes, problem) => {
    expect(decodeTextFileOrProblem(bytes)).toMatchObject({ problem: expect.stringMatching(problem) })
  })
})
