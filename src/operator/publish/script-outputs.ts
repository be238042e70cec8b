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
 * Removes the names of the files that a script writes, but only from the commands that write, pack or delete them. Any
 * other command may run without those, and needs the file. Line numbers stay.
 * @param sources the names of published files and directories, to which a command can only add
 */
export function omitScriptOutputs(script: string, sources: ReadonlySet<string>): string {
  const commands: string[] = script.match(COMMAND) ?? []
  const outputs = commands.map(findOutput)
  const readers = new Set(commands.filter((each, index) => outputs[index] === undefined && !isPreparation(each)))
  const writtenAt = new Map<string, number>()
  for (const [index, output] of outputs.entries()) {
    if (output === undefined || writtenAt.has(output)) continue
    // A variable stands for its value, unless another command may read that file.
    const isUnread = /^\$\w+$/.test(output) && ![...readers].some((each) => normalize(each).includes(output))
    const assignment =
      isUnread && commands.slice(0, index).findLast((each) => each.trim().startsWith(`${output.slice(1)}=`))
    if (assignment) readers.delete(assignment)
    const path = assignment ? normalize(assignment.replace(/.*?=/, '').trim()) : output
    if (!sources.has(path.replace(/.*\//, ''))) writtenAt.set(path, assignment ? commands.indexOf(assignment) : index)
  }
  if (writtenAt.size === 0) return script
  let index = 0
  return script.replaceAll(COMMAND, (command) => {
    const reached = isPreparation(command) ? commands.length : index
    index += 1
    if (readers.has(command)) return command
    return command.replaceAll(WORD, (word) => ((writtenAt.get(normalize(word)) ?? Infinity) <= reached ? '' : word))
  })
}

function findOutput(command: string): string | undefined {
  const words = command.replaceAll(/(?:\\\r?\n|\s)+/g, ' ').replace(/^[ (@]+/, '')
  const output = WRITERS.map((writer) => writer.exec(words)?.[1]).find(Boolean)
  return output && normalize(output.replace(/\)$/, ''))
}

function isPreparation(command: string): boolean {
  return /^\s*(?:rm|mkdir) /.test(command)
}

function normalize(word: string): string {
  return word.replaceAll(/["'{}]/g, '').replaceAll(/^\.\/|\/$/g, '')
}
