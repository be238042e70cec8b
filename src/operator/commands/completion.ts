import type { Command } from 'commander'

const EXAMPLES = `
Examples:
  source <(terramirror completion bash)                                        in ~/.bashrc
  source <(terramirror completion zsh)                                         in ~/.zshrc, after compinit
  terramirror completion fish > ~/.config/fish/completions/terramirror.fish    once
`

/** What the script for bash takes from the package bash-completion, where that is not installed. */
const BASH_WORDS = `type _get_comp_words_by_ref >/dev/null 2>&1 || _get_comp_words_by_ref() {
  words=("\${COMP_WORDS[@]}") cword=$COMP_CWORD cur=\${COMP_WORDS[COMP_CWORD]} prev=\${COMP_WORDS[COMP_CWORD - 1]}
}
`

/** Where a command offers nothing, file names are offered: most arguments are files and directories. */
const BASH_FILES = 'complete -o default -F __terramirror_complete terramirror\n'

/**
 * Adds `terramirror completion SHELL`, which prints a script, and the hidden `complete -- WORDS` that the script calls.
 * `words` are the arguments of the program; what they need is loaded, and cached items are looked up, before this resolves.
 */
export async function addCompletion(program: Command, words: readonly string[]): Promise<void> {
  const description = 'print a completion script for bash, zsh or fish'
  const [name, , ...typed] = words
  if (name !== 'completion' && name !== 'complete') {
    program.command('completion').description(description)
    return
  }
  const [{ default: addTab }, { ShellCompDirective }] = await Promise.all([
    import('@bomb.sh/tab/commander'),
    import('@bomb.sh/tab'),
  ])
  const completion = addTab(program, { completionCommandName: 'completion' })
  const command = program.commands.find((each) => each.name() === 'completion')
  command?.description(description).addHelpText('after', EXAMPLES)
  command?.hook('preAction', ({ args: [shell] }) => {
    if (shell === 'bash') process.stdout.write(BASH_WORDS)
  })
  command?.hook('postAction', ({ args: [shell] }) => {
    if (shell === 'bash') process.stdout.write(BASH_FILES)
  })
  if (name !== 'complete') return
  // The library forbids file names in each response.
  Object.defineProperty(completion, 'directive', {
    get: () => ShellCompDirective.ShellCompDirectiveDefault,
    set: () => undefined,
  })
  const { offerItems } = await import('./item-completion.ts')
  await offerItems(program, completion, typed)
}
