import type { Command } from 'commander'

/** One command for the machine on which Terraform runs. */
interface ClientCommand {
  readonly name: string
  /** Undefined for a command that only Terramirror itself calls. */
  readonly description?: string
  readonly load: () => Promise<(command: Command) => void>
}

const COMMANDS: readonly ClientCommand[] = [
  {
    name: 'exec',
    description: 'run terraform, tofu or any other command through a mirror, with no setup',
    load: async () => (await import('./exec.ts')).defineExec,
  },
  { name: 'exec-client', load: async () => (await import('./exec.ts')).defineExecClient },
  {
    name: 'lock',
    description: 'complete lock files for several platforms, without downloading providers',
    load: async () => (await import('./lock.ts')).defineLock,
  },
  {
    name: 'login',
    description: "sign in to a mirror with your company's OIDC provider",
    load: async () => (await import('./login.ts')).defineLogin,
  },
  {
    name: 'logout',
    description: 'delete and revoke a login',
    load: async () => (await import('./login.ts')).defineLogout,
  },
  {
    name: 'local',
    description: 'show or stop the built-in mirror that exec uses without --mirror',
    load: async () => (await import('./local.ts')).defineLocal,
  },
]

/** Adds the commands for clients' machines. Only those that `words`, the arguments of the program, may mean are loaded. */
export async function addClientCommands(program: Command, words: readonly string[]): Promise<void> {
  for (const { name, description, load } of COMMANDS) {
    const command = program.command(name, { hidden: description === undefined }).description(description ?? '')
    if (words.includes(name)) (await load())(command)
  }
}
