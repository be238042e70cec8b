import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CA_PATH_PLACEHOLDER } from '../../../src/terraform/protocol/client-configuration.ts'
import type { TestLaptop } from '../../client/laptop.ts'
import type { TestMirror } from '../../fixtures/mirror-fixture.ts'
import { PROGRAM } from '../../programs.ts'

/** The servers that a user can connect to. */
export interface Site {
  readonly mirror: TestMirror
  /** Its parent is `mirror`. */
  readonly sidecar: TestMirror
  /** Another such sidecar, which serves the registries under their real names at `portByHost`. */
  readonly transparent: TestMirror
  readonly portByHost: Readonly<Record<string, number>>
  readonly token: string | undefined
  /** The output of `terramirror client-config`, for the user's client and token. */
  print(...flags: string[]): Promise<string>
}

export interface Setup {
  readonly title: string
  /** Comes before each command. */
  readonly wrapper?: readonly string[]
  /** The names of the registries lead to the sidecar. */
  readonly hasRealNames?: true
  connect(laptop: TestLaptop, site: Site): Promise<void>
}

export type SetupName = 'mirror' | 'host' | 'exec' | 'sidecar' | 'names'

/** The columns of the table. */
export const SETUPS: Record<SetupName, Setup> = {
  mirror: { title: '`network_mirror`', connect: savePrinted() },
  host: { title: '`host` blocks', connect: savePrinted('--protocol', 'host') },
  exec: {
    title: '`exec`',
    wrapper: [...PROGRAM, 'exec', '--'],
    connect: (laptop, { mirror, token }) => laptop.useMirror(mirror, token),
  },
  sidecar: {
    title: 'sidecar',
    async connect({ env }, { sidecar }) {
      env.TF_CLI_CONFIG_FILE = join(sidecar.directory, 'client/cli.tfrc')
      useGitRules(env, sidecar)
    },
  },
  names: {
    title: 'real names',
    hasRealNames: true,
    async connect(laptop, { transparent }) {
      await laptop.write({ 'certs/ca.pem': await readFile(join(transparent.directory, 'client/ca.pem'), 'utf8') })
      useGitRules(laptop.env, transparent)
    },
  },
}

export const SETUP_NAMES = Object.keys(SETUPS) as SetupName[]

function useGitRules(env: TestLaptop['env'], sidecar: TestMirror): void {
  env.GIT_CONFIG_SYSTEM = join(sidecar.directory, 'client/gitconfig')
  env.GIT_CONFIG_NOSYSTEM = undefined
}

function savePrinted(...flags: string[]): Setup['connect'] {
  return async (laptop, { mirror, print }) => {
    await laptop.write({
      'certs/ca.pem': mirror.caPem,
      '.terraformrc': await print(...flags),
      '.gitconfig': (await print('--git', 'gitconfig')).replace(CA_PATH_PLACEHOLDER, join(laptop.home, 'certs/ca.pem')),
    })
  }
}
