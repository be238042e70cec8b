import { execFileSync } from 'node:child_process'
import { accessSync, constants, existsSync, globSync } from 'node:fs'
import { delimiter, isAbsolute, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** A command line client that tests run. */
export interface Client {
  /** For example, `OpenTofu 1.11.5`. */
  readonly name: string
  readonly product: 'Terraform' | 'OpenTofu'
  readonly version: string
  /** Path of the program. */
  readonly program: string
}

/** The environment variable with the path of the client for this process's end-to-end tests. */
export const CLIENT_PROGRAM = 'TERRAMIRROR_TEST_CLIENT'

/** A directory with the only Terraform, OpenTofu and Terragrunt that this run may use. `.ci/run latest` sets it. */
export const CLIENT_DIRECTORY = process.env.TERRAMIRROR_TEST_CLIENT_DIRECTORY

const CLIENT_NAMES = ['terraform', 'tofu', 'terragrunt']

/** Where `test/install-clients.sh` installs clients, each in its own directory. */
const INSTALLED = fileURLToPath(new URL('../build/clients', import.meta.url))

/** The first `terraform` on the PATH, then each other version of `terraform` and `tofu` that `findPrograms` finds. */
export function findClients(): Client[] {
  const found = new Map<string, Client>()
  for (const program of [...findPrograms('terraform'), ...findPrograms('tofu')]) {
    const client = describeClient(program)
    if (!found.has(client.name)) found.set(client.name, client)
  }
  return [...found.values()]
}

/**
 * For expensive tests: the last version that is found of each product, because most other tests use the first.
 * `npm run test:large` gets all clients.
 */
export function sampleClients(clients = findClients()): Client[] {
  if (process.env.HEAVY !== undefined) return clients
  return [...new Map(clients.map((client) => [client.product, client])).values()]
}

/**
 * The directories of the PATH that tests can use. The shims of a version manager need the user's home, and a directory
 * that cannot be entered turns the error for a missing program from ENOENT into EACCES.
 */
export function usablePath(): string[] {
  const usable = (process.env.PATH ?? '')
    .split(delimiter)
    .filter((path) => isAbsolute(path) && !/\/(shims|\.(tf|tofu|tg)env\/bin)$/.test(path) && existsSync(`${path}/.`))
  return CLIENT_DIRECTORY === undefined ? usable : [...new Set([CLIENT_DIRECTORY, ...usable])]
}

/**
 * The paths of a program: on the PATH, then below `build/clients`.
 * @throws Error for a client that `CLIENT_DIRECTORY` lacks
 */
export function findPrograms(name: string): string[] {
  if (CLIENT_DIRECTORY !== undefined && CLIENT_NAMES.includes(name)) {
    const program = join(CLIENT_DIRECTORY, name)
    if (!isProgram(program)) throw new Error(`${program} is missing, and this run may use no other ${name}.`)
    return [program]
  }
  const installed = globSync('*/bin', { cwd: INSTALLED }).sort()
  return [...usablePath(), ...installed.map((directory) => join(INSTALLED, directory))]
    .map((directory) => join(directory, name))
    .filter(isProgram)
}

/**
 * Runs `PROGRAM version`.
 * @throws Error if that fails, or the program is neither Terraform nor OpenTofu
 */
export function describeClient(program: string): Client {
  const text = execFileSync(program, ['version'], {
    encoding: 'utf8',
    timeout: 60_000,
    env: { PATH: process.env.PATH, HOME: '/nonexistent', CHECKPOINT_DISABLE: '1' },
  })
  const [, product, version = ''] = /^(Terraform|OpenTofu) v(\S+)/.exec(text) ?? []
  if (product !== 'Terraform' && product !== 'OpenTofu') throw new Error(`${program} is no client: ${text}`)
  return { name: `${product} ${version}`, product, version, program }
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}
