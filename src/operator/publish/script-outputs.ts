/** The commands that write a file or directory, which each captures. `zip -u` and the like need the old archive. */
const WRITERS = [
  /^tar (?=-?[a-z]*c|(?:.* )?(?:-[a-z]*c|--create))(?:[a-zJ]*f|(?:.*? )?(?:-[a-zJ]*f|--file))[ =](\S+)/,
  /^zip (?!(?:.* )?-(?:[a-z]*[dfgu]|-(?:delete|freshen|grow|update)))(?:-[rqjyvXD\d]+ )*([^\s-]\S*)/,
  /^(?:python[\d.]* -m |uv )?pip[\d.]* install (?:.* )?(?:-t|--target)[ =](\S+)/,
]
/** A comment or a command. Longer lines are data, on which the patterns would be slow. */
const COMMAND = /#.*|(?:\\\r?\n|[^;&|\n#]){1,2000}/g
const WORD = /[^\s=()]+/g

/**
 * Removes the names of the files that a script writes, from the command that writes them onward. Line numbers stay.
 * `sources` are the names of published files and directories, to which a command can only add
 */
export function omitScriptOutputs(script: string, sources: ReadonlySet<string>): string {
  const commands: string[] = script.match(COMMAND) ?? []
  const writtenAt = new Map<string, number>()
  for (const [index, command] of commands.entries()) {
    const output = findOutput(command)
    if (output === undefined || writtenAt.has(output)) continue
    // A variable stands for its value, unless an earlier command may read that file.
    const earlier = commands.slice(0, index).filter((each) => !isRemoval(each))
    const isUnread = /^\$\w+$/.test(output) && !earlier.some((each) => normalize(each).includes(output))
    const assignment = isUnread ? earlier.findLast((each) => each.trim().startsWith(`${output.slice(1)}=`)) : undefined
    const path = assignment ? normalize(assignment.replace(/.*?=/, '').trim()) : output
    if (!sources.has(path.replace(/.*\//, ''))) writtenAt.set(path, assignment ? commands.indexOf(assignment) : index)
  }
  if (writtenAt.size === 0) return script
  let index = 0
  return script.replaceAll(COMMAND, (command) => {
    const reached = isRemoval(command) ? commands.length : index
    index += 1
    return command.replaceAll(WORD, (word) => ((writtenAt.get(normalize(word)) ?? Infinity) <= reached ? '' : word))
  })
}

function findOutput(command: string): string | undefined {
  const words = command.replaceAll(/(?:\\\r?\n|\s)+/g, ' ').replace(/^[ (@]+/, '')
  const output = WRITERS.map((writer) => writer.exec(words)?.[1]).find(Boolean)
  return output && normalize(output.replace(/\)$/, ''))
}

function isRemoval(command: string): boolean {
  return /^\s*rm /.test(command)
}

function normalize(word: string): string {
  return word.replaceAll(/["'{}]/g, '').replaceAll(/^\.\/|\/$/g, '')
}
