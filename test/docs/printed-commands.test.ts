import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

const ROOT = fileURLToPath(new URL('../..', import.meta.url))
const SOURCES = ['src/**/*.ts', 'packaging/files/README.md', 'deploy/helm/*/templates/NOTES.txt']
const COMMAND_WITH_COMMENT = /\b(?:terramirror|terraform|tofu|kubectl|helm|curl|git|export|sha256sum) .* # .*/g

test('no command that the product shows has a trailing comment, which zsh would pass as arguments', () => {
  const texts = globSync(SOURCES, { cwd: ROOT }).map((file) => readFileSync(join(ROOT, file), 'utf8'))
  expect(texts.flatMap((text) => text.match(COMMAND_WITH_COMMENT) ?? [])).toEqual([])
})
