import type { LazyCommand } from '../../command-line/lazy-commands.ts'

/** The commands for the machine on which Terraform runs. */
export const CLIENT_SIDE_SUBCOMMANDS: readonly LazyCommand[] = [
  {
    name: 'exec',
    description: 'run terraform, tofu or any other command through a mirror',
    load: async () => (await import('./exec.ts')).defineExecCommand,
  },
  {
    name: 'lock',
    description: 'complete lock files with the hashes of several platforms',
    load: async () => (await import('./lock.ts')).defineLockCommand,
  },
  {
    name: 'install',
    description: 'download, verify and install terraform, tofu or terragrunt',
    load: async () => (await import('./install.ts')).defineInstallCommand,
  },
  {
    name: 'login',
    description: "sign in to a mirror with your company's OIDC provider",
    load: async () => (await import('./login.ts')).defineLoginCommand,
  },
  {
    name: 'logout',
    description: 'delete and revoke a login',
    load: async () => (await import('./login.ts')).defineLogoutCommand,
  },
  {
    name: 'local',
    description: 'show or stop the built-in mirror of "terramirror exec"',
    load: async () => (await import('./local.ts')).defineBuiltInMirrorCommand,
  },
]
