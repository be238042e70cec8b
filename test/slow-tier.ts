import { matchesGlob } from 'node:path'

const SLOW_DIRECTORIES = [
  '*/e2e',
  'server/{chaos,conformance,fleet,interleavings,monitoring,upgrade}',
  'terraform/{client-behavior,registry-data}',
  '{bench,deploy,docs,fixtures,packaging}',
]

/** The patterns of the slow tier. Every other `.test.ts` file is quick. */
export const SLOW_TESTS = [...SLOW_DIRECTORIES.map((name) => `test/${name}/**/*.test.ts`), 'test/**/*.slow.test.ts']

/** `file` is relative to the project's root. */
export function isQuickTest(file: string): boolean {
  return file.endsWith('.test.ts') && !SLOW_TESTS.some((pattern) => matchesGlob(file, pattern))
}
