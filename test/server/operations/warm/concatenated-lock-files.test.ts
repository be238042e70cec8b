import fc from 'fast-check'
import { expect, test } from 'vitest'
import { splitLockFiles } from '../../../../src/server/operations/warm/concatenated-lock-files.ts'
import { parseLockFile } from '../../../../src/terraform/hcl/lock-file.ts'

const header = (client: string) =>
  `# This file is maintained automatically by "${client} init".\n# Manual edits may be lost in future updates.\n`
const block = (type: string) => `\nprovider "example.test/acme/${type}" {\n  version = "1.0.0"\n}\n`

const lockFile = fc
  .record({
    start: fc.constantFrom('', '\uFEFF', '# A license\n\n', '/* A license */\n'),
    client: fc.constantFrom('terraform', 'tofu', undefined),
    types: fc.subarray(['a', 'b', 'c']),
    lineBreak: fc.constantFrom('\n', '\r\n', ' \n'),
    isTrimmed: fc.boolean(),
  })
  .map(({ start, client, types, lineBreak, isTrimmed }) => {
    const text = `${start}${client ? header(client) : ''}${types.map(block).join('').trimStart()}`.replaceAll(
      '\n',
      lineBreak,
    )
    return { types, hasHeader: client !== undefined, text: isTrimmed && types.length > 0 ? text.trimEnd() : text }
  })

test('concatenated lock files lock what each file locks, however they were saved', async () => {
  const nonEmpty = (files: string[][]) => files.filter((types) => types.length > 0)
  await fc.assert(
    fc.asyncProperty(fc.array(lockFile, { minLength: 1 }), async (files) => {
      const parts = splitLockFiles(files.map(({ text }) => text).join(''))
      const locks = await Promise.all(parts.map((part) => parseLockFile(part)))
      const found = locks.map((providers) => providers.map(({ address }) => address.type))
      const expected = files.map(({ types }) => types)
      expect(found.flat()).toEqual(expected.flat())
      expect(parts.length).toBeLessThanOrEqual(files.length)
      if (files.every(({ hasHeader }) => hasHeader)) expect(nonEmpty(found)).toEqual(nonEmpty(expected))
    }),
  )
})

test.each([
  ['a license above its header', `# A license\n${header('tofu')}${block('a')}`],
  ['an old entry in line comments', block('a') + block('a').replaceAll('\n', '\n# ')],
  ['an old copy in a comment', `${block('a')}/*\n${header('tofu')}${block('a')}*/\n`],
  ['a flattened copy', block('a') + (header('terraform') + block('b')).replaceAll('\n', ' ')],
])('a file with %s stays one file', (_, text) => {
  expect(splitLockFiles(text)).toEqual([text])
})
