import { X509Certificate } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import {
  decodeText,
  decodeTextFileOrProblem,
  isUnfinishedFile,
  readSettingText,
} from '../../src/base/files/text-file.ts'
import { readCaFile } from '../../src/base/net/ca-certificates.ts'
import { readCertificates } from '../../src/base/tls/certificate-files.ts'
import { readTextFileOrStdin } from '../../src/command-line/text-files.ts'
import { readPemCertificateFile } from '../../src/config/ca-files.ts'
import { readParentToken } from '../../src/server/upstream/parent/token-file.ts'
import { decodeTerraformFileOrProblem } from '../../src/terraform/hcl/file-encoding.ts'
import { encodeLikePowerShell } from '../fixtures/powershell-text.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'

const CERTIFICATE = String(new X509Certificate(rootCertificates[0] ?? ''))
const NOT_TEXT = { problem: expect.stringContaining('save it as UTF-8') }

test('a text file gives the same text in UTF-8, and in every encoding that a byte order mark names', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'grapheme' }), (text) => {
      const utf16 = Buffer.from(`\ufeff${text}`, 'utf16le')
      for (const bytes of [Buffer.from(text), Buffer.from(`\ufeff${text}`), utf16, Buffer.from(utf16).swap16()])
        expect(decodeTextFileOrProblem(bytes)).toEqual({ text })
    }),
  )
})

test.each([
  ['UTF-16 without a byte order mark', Buffer.from('mode: sealed\n', 'utf16le')],
  ['an archive', Buffer.of(0x1f, 0x8b, 8, 0)],
])('%s is rejected as a text file', (_, bytes) => {
  expect(decodeTextFileOrProblem(bytes)).toEqual(NOT_TEXT)
})

test.each<[string, string, (file: string) => Promise<unknown>]>([
  ['the token of a parent', 'token\n', readParentToken],
  ['the file of a setting', 'token\n', (file) => readSettingText(file, 'key')],
  ['the file of an option', 'acme/widget\n', readTextFileOrStdin],
  ['the CA file of a setting', CERTIFICATE, (file) => readPemCertificateFile(file, 'key')],
  ['the CA file of an option', CERTIFICATE, (file) => readCaFile(file, decodeText)],
  ['a certificate chain', CERTIFICATE, readCertificates],
])('%s may come from Windows PowerShell', async (_, text, read) => {
  await using directory = await createTempDirectory()
  const file = join(directory.path, 'file')
  await writeFile(file, encodeLikePowerShell(text))
  expect(
    String(await read(file))
      .replaceAll('\r', '')
      .trim(),
  ).toBe(text.trim())
})

test('a certificate in UTF-16 that is still being written counts as unfinished', () => {
  expect(isUnfinishedFile(encodeLikePowerShell(CERTIFICATE))).toBe(false)
  expect(isUnfinishedFile(encodeLikePowerShell(CERTIFICATE.slice(0, 100)))).toBe(true)
})

test('a file of Terraform may have a byte order mark only in HCL, and is never UTF-16', () => {
  const marked = Buffer.from('\ufeff{}')
  expect(decodeTerraformFileOrProblem(marked, 'hcl')).toEqual({ text: '{}' })
  expect(decodeTerraformFileOrProblem(Buffer.from('# \xe9', 'latin1'), 'hcl')).toEqual({ text: '# \ufffd' })
  expect(decodeTerraformFileOrProblem(encodeLikePowerShell('{}'), 'hcl')).toEqual(NOT_TEXT)
  for (const syntax of ['json', 'cliConfig'] as const)
    expect(decodeTerraformFileOrProblem(marked, syntax)).toEqual({ problem: expect.stringContaining('without BOM') })
})
