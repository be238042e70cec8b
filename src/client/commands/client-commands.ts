import type { LazyCommand } from '../../command-line/lazy-commands.ts'

/** The commands for the machine on which Terraform runs. */
export const CLIENT_COMMANDS: readonly LazyCommand[] = [
  {
    name: 'exec',
    description: 'run terraform, tofu or any other command through a mirror, with no setup',
    load: async () => (await import('./exec.ts')).defineExec,
  },
  {
    name: 'lock',
    description: 'complete lock files for several platforms, without downloading providers',
    load: async () => (await import('./lock.ts')).defineLock,
  },
  {
    name: 'install',
    description: "install terraform, tofu or terragrunt through a mirror, and verify the maker's signature",
    load: async () => (await import('./install.ts')).defineInstall,
  },
  {
    name: 'login',
    description: "sign in to a mirror with your company's OIDC provider, and make it the default",
    load: async () => (await import('./login.ts')).defineLogin,
  },
  {
    name: 'logout',
    description: 'delete and revoke a login',
    load: async () => (await import('./login.ts')).defineLogout,
  },
  {
    name: 'local',
    description: "show or stop the built-in mirror that exec uses without a team's mirror",
    load: async () => (await import('./local.ts')).defineLocal,
  },
]
