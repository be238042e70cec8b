import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { joinPosixPath } from '../../src/base/posix-path.ts'
import { redactSource, redactUnknownSource } from '../../src/base/redaction.ts'
import { parseItemNameSearchTerm } from '../../src/server/operations/names/name-query.ts'
import { compileFileGlob } from '../../src/terraform/hcl/file-glob.ts'
import { checkFilePathsInModuleCode, createModuleFilePathMatcher } from '../../src/terraform/hcl/file-references.ts'
import { hasLfsRule } from '../../src/terraform/protocol/git-lfs.ts'
import { matchesGlob } from '../../src/terraform/protocol/glob.ts'
import { parseModuleSource } from '../../src/terraform/protocol/module-source.ts'
import { splitModuleSource } from '../../src/terraform/protocol/module-source-parts.ts'
import { isReleaseTag } from '../../src/terraform/protocol/repository-address.ts'

/** Each case takes a moment in linear time and minutes in quadratic time, so the machine's speed does not matter. */
const TIMEOUT_MS = 10_000
const long = (unit: string) => unit.repeat(2_000_000 / unit.length)
const DOT_SEGMENTS = long('a') + long('/bcdefgh/..')
const STARS = `${'*a'.repeat(100)}*b*`
const OUTPUT = { file: 'main.tf', line: 1, isOutput: true, isCertain: true }
const NAME = 'a'.repeat(255)

test.each<[string, () => unknown]>([
  ['a source of colons', () => redactUnknownSource(`${long(':')}a/b`)],
  ['a source of repositories', () => redactSource(long('.git//'))],
  ['a source of S3 hosts', () => splitModuleSource(long('s3.'))],
  ['a subdirectory of dot segments', () => parseModuleSource(`a/b/c//${DOT_SEGMENTS}/..`)],
  ['a path of dot segments', () => joinPosixPath(DOT_SEGMENTS)],
  ['a deep output path', () => checkFilePathsInModuleCode([{ ...OUTPUT, text: `\0${long('/a')}` }], [])],
  ['a tag of digits', () => isReleaseTag(long('0'))],
  ['a .gitattributes of carriage returns', () => hasLfsRule(long('\r'))],
  ['a search term of dots', () => parseItemNameSearchTerm(long('.'))],
  ['a pattern of wildcards', () => matchesGlob(STARS, NAME)],
  ['a file pattern of wildcards', () => createModuleFilePathMatcher(STARS.replace('b', '[b]'))(NAME)],
  ['a file pattern of alternatives', () => compileFileGlob('{a,*}'.repeat(100), { matchesHidden: true })(NAME)],
])('%s does not block the process', (_, read) => {
  // Unlike the test's own timeout, this one interrupts synchronous work.
  expect(() => runInNewContext('read()', { read }, { timeout: TIMEOUT_MS })).not.toThrow()
})

test('a presigned URL with a long session token is still shown by its address', () => {
  const address = 'https://bucket.example.test/module.zip'
  expect(redactUnknownSource(`${address}?X-Amz-Security-Token=${'a'.repeat(10_000)}`)).toBe(address)
})
