// The rules of `npm run check` that Biome does not have: the width of comments, and unique names for exports.
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import biome from '../biome.json' with { type: 'json' }

const SOURCES = [
  '{src,test,demo,packaging,action,deploy,.ci,.github}/**',
  'Dockerfile',
  'action.yml',
  'config.example.yaml',
  '*.ts',
]
const { lineWidth } = biome.formatter
const SCRIPT_COMMENT = /^\s*(\/\/|\/\*|\* )| \/\/ /
/** In YAML, shell, the Dockerfile and Helm templates. `#key: value` is a disabled setting, and may be longer. */
const OTHER_COMMENT = /(^|\s)# |\/\* /
const EXPORT = /^export (?:async |abstract )?(?:function\*?|class|const|let|interface|type) (\w+)/gm

function findWideComments(file: string): string[] {
  const comment = /\.m?[jt]s$/.test(file) ? SCRIPT_COMMENT : OTHER_COMMENT
  const text = readFileSync(file, 'utf8')
  if (text.includes('\0')) return []
  return text
    .split('\n')
    .flatMap((line, index) =>
      line.length > lineWidth && comment.test(line)
        ? `${file}:${index + 1}: this comment exceeds ${lineWidth} columns; shorten or wrap it`
        : [],
    )
}

function findDuplicateExports(files: readonly string[]): string[] {
  const exports = files.flatMap((file) => {
    // A type and its value, or the overloads of a function, are one export.
    const names = new Set(Array.from(readFileSync(file, 'utf8').matchAll(EXPORT), ([, name]) => name))
    return Array.from(names, (name) => ({ name, file }))
  })
  return [...Map.groupBy(exports, ({ name }) => name)]
    .filter(([, group]) => group.length > 1)
    .map(
      ([name, group]) => `${group.map(({ file }) => file).join(', ')}: each exports ${name}; use more specific names`,
    )
}

process.chdir(join(import.meta.dirname, '..'))
const files = globSync(SOURCES).filter((file) => !/\.(md|json)$/.test(file) && statSync(file).isFile())
const problems = [...files.flatMap(findWideComments), ...findDuplicateExports(globSync('src/**/*.ts'))]
for (const problem of problems) console.error(problem)
if (problems.length > 0) process.exitCode = 1
