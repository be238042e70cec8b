// The rules of `npm run check` that Biome does not have: the width of comments, unique names for exports, and
// required dependencies in the server.
import { globSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { type ESTree, parseSync, Visitor } from 'rolldown/utils'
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
const PARTS_NAME = /Parts$|^AllowedUpstreamSources$/
/** A doc comment that names a default, with nothing after it. */
const DOCUMENTED_DEFAULT = /\bDefault\b[^/]*\*\/\s*$/

interface SourceType {
  readonly file: string
  readonly text: string
  readonly node: ESTree.Node
  readonly name?: string
}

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

/**
 * Startup spreads large objects into the server's parts, so only a required member is missed when it is renamed or
 * forgotten. Parts are the types named `…Parts`, the types of parameters named `parts`, and what those are built from.
 */
function findOptionalDependencies(files: readonly string[]): string[] {
  const declared: SourceType[] = []
  const parts = new Set<SourceType>()
  for (const file of files) {
    const text = readFileSync(file, 'utf8')
    const declare = (node: ESTree.TSInterfaceDeclaration | ESTree.TSTypeAliasDeclaration): void => {
      const type = { file, text, node, name: node.id.name }
      declared.push(type)
      if (PARTS_NAME.test(type.name)) parts.add(type)
    }
    new Visitor({
      TSInterfaceDeclaration: declare,
      TSTypeAliasDeclaration: declare,
      Identifier({ name, typeAnnotation }) {
        if (name === 'parts' && typeAnnotation) parts.add({ file, text, node: typeAnnotation.typeAnnotation })
      },
    }).visit(parseSync(file, text).program)
  }
  const problems: string[] = []
  // The loop also visits the types that it adds.
  for (const { file, text, node } of parts) {
    for (const piece of listTypePieces(node)) {
      const code = text.slice(piece.start, piece.end)
      const bases = declared.filter(({ name }) => name === code)
      for (const base of bases.filter((each) => each.file === file || !bases.some((other) => other.file === file)))
        parts.add(base)
      const before = text.slice(0, piece.start)
      const isOptional = code === 'Partial' || ('optional' in piece && Boolean(piece.optional))
      const isTuningValue =
        code.endsWith('?: number') && DOCUMENTED_DEFAULT.test(before.slice(before.lastIndexOf('/**')))
      if (isOptional && !isTuningValue)
        problems.push(
          `${file}:${before.split('\n').length}: require this dependency, as T or T | undefined; only a number whose doc comment names its default may be optional`,
        )
    }
  }
  return problems
}

/** Lists the members of a type, and the names of the types that it is built from. */
function listTypePieces(node: ESTree.Node): ESTree.Node[] {
  switch (node.type) {
    case 'TSInterfaceDeclaration':
      return [...node.extends.flatMap(listTypePieces), ...node.body.body]
    case 'TSTypeAliasDeclaration':
      return listTypePieces(node.typeAnnotation)
    case 'TSTypeLiteral':
      return node.members
    case 'TSIntersectionType':
    case 'TSUnionType':
      return node.types.flatMap(listTypePieces)
    case 'TSInterfaceHeritage':
      return [node.expression, ...(node.typeArguments?.params ?? []).flatMap(listTypePieces)]
    case 'TSTypeReference':
      return [node.typeName, ...(node.typeArguments?.params ?? []).flatMap(listTypePieces)]
    default:
      return [node]
  }
}

process.chdir(join(import.meta.dirname, '..'))
const files = globSync(SOURCES).filter((file) => !/\.(md|json)$/.test(file) && statSync(file).isFile())
const problems = [
  ...files.flatMap(findWideComments),
  ...findDuplicateExports(globSync('src/**/*.ts')),
  ...findOptionalDependencies(globSync('src/server/**/*.ts')),
]
for (const problem of problems) console.error(problem)
if (problems.length > 0) process.exitCode = 1
