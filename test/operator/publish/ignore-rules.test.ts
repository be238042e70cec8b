import { execFileSync } from 'node:child_process'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { createGitignoreMatcher, createTerraformignoreMatcher } from '../../../src/operator/publish/ignore-rules.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { tempDirectoryWithFiles, writeFileTree } from '../../server/in-house/in-house-fixture.ts'

test.runIf(hasPrograms('git'))('nested .gitignore files match what git ignores', async () => {
  const paths = ['', 'a/', 'a/b/', 'a/b/a/', '[b]/', '[b]/a/'].flatMap((at) => [`${at}x.tf`, `${at}X.log`, `${at}#c`])
  const cwd = await tempDirectoryWithFiles(Object.fromEntries(paths.map((path) => [path, ''])))
  execFileSync('git', ['init', '-q'], { cwd })
  const name = fc.constantFrom('a', 'b', '*', '**', '*.tf', 'x.*', '?.log', '[ab]', '#c', '\\#c', '\\[b]')
  const rule = fc
    .tuple(
      fc.constantFrom('', '', '!', '/', '!/'),
      fc.array(name, { minLength: 1, maxLength: 2 }),
      fc.constantFrom('', '', '/', ' ', '/ ', '\r'),
    )
    .map(([start, names, end]) => `${start}${names.join('/')}${end}\n`)
  const text = fc.array(rule, { maxLength: 3 }).map((rules) => rules.join(''))
  await fc.assert(
    fc.asyncProperty(text, text, text, async (top, a, b) => {
      const files = Object.entries({ 'a/': a, '': top, '[b]/': b })
      await writeFileTree(cwd, Object.fromEntries(files.map(([at, rules]) => [`${at}.gitignore`, rules])))
      const args = ['ls-files', '--others', '--exclude-per-directory=.gitignore']
      const kept = execFileSync('git', args, { cwd, encoding: 'utf8' }).split('\n')
      expect(paths.filter(createGitignoreMatcher(files))).toEqual(paths.filter((path) => !kept.includes(path)))
    }),
  )
})

test.each([
  ['test/', ['test/a', 'a/test/b/c'], ['test', 'tests/a']],
  ['test', ['test', 'test/a'], ['a.test']],
  ['/a.txt', ['a.txt'], ['b/a.txt', 'a-txt']],
  ['a/*.md', ['a/b.md', 'c/a/b.md'], ['a/b/c.md']],
  ['a/**/c', ['a/c', 'a/b/b/c'], ['a/bc']],
  ['docs/\n!docs/keep.md', ['docs/a.md'], ['docs/keep.md']],
  ['*\n!*.tf\n!files/', ['a.md', 'a/b.md'], ['a/main.tf', 'files/a/b']],
  ['*.pem\n!modules', ['modules/a.pem'], ['modules/a.tf']],
  ['  # a\n \n  [ab]?.c++  \r\n\\#d', ['a1.c++', '#d'], ['# a', 'c1.c++']],
  ['e\u0301', ['\u00e9', 'e\u0301'], ['e']],
])('the .terraformignore %j excludes %j, but not %j', (text, excluded, kept) => {
  expect([...excluded, ...kept].filter(createTerraformignoreMatcher(text))).toEqual(excluded)
})

test('a .terraformignore matches any escaped literal name, and reports the line of an invalid pattern', () => {
  fc.assert(
    fc.property(fc.string({ unit: 'grapheme-ascii', minLength: 1 }), (text) => {
      const name = `${text.replaceAll('/', '')}x`
      expect(createTerraformignoreMatcher(name.replaceAll(/\W/g, '\\$&'))(`a/${name}`)).toBe(true)
    }),
  )
  expect(() => createTerraformignoreMatcher('a\n[z-a]')).toThrow('.terraformignore:2')
})
