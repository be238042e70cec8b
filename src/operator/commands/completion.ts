import type { Command } from 'commander'

const EXAMPLES = `
Examples:
  source <(terramirror completion bash)                                        in ~/.bashrc
  source <(terramirror completion zsh)                                         in ~/.zshrc, after compinit
  terramirror completion fish > ~/.config/fish/completions/terramirror.fish    once
`

/** A fallback for the function that the bash script needs from the bash-completion package. */
const BASH_WORDS = `type _get_comp_words_by_ref >/dev/null 2>&1 || _get_comp_words_by_ref() {
  words=("\${COMP_WORDS[@]}") cword=$COMP_CWORD cur=\${COMP_WORDS[COMP_CWORD]} prev=\${COMP_WORDS[COMP_CWORD - 1]}
}
`

/** Fall back to file names, because most arguments are files and directories. */
const BASH_FILES = 'complete -o default -F __terramirror_complete terramirror\n'

/**
 * Adds `terramirror completion SHELL`, which prints a script, and the hidden `complete -- WORDS` that the script calls.
 * Before it resolves, it loads the code that `args` need and looks up cached items.
 */
export async function addCompletionCommand(program: Command, args: readonly string[]): Promise<void> {
  const description = 'print a completion script for bash, zsh or fish'
  const [name, , ...typed] = args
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
  // The library would otherwise disable file name completion in every response.
  Object.defineProperty(completion, 'directive', {
    get: () => ShellCompDirective.ShellCompDirectiveDefault,
    set: () => undefined,
  })
  const { addCachedItemCompletions } = await import('./item-completion.ts')
  await addCachedItemCompletions(program, completion, typed)
}
