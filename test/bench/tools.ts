import { spawnSync } from 'node:child_process'
import { accessSync, constants } from 'node:fs'
import { delimiter, join } from 'node:path'

/** Where each program that the benchmark needs comes from. */
const SOURCES = {
  nginx: 'apt-get install nginx-light',
  fcgiwrap: 'apt-get install fcgiwrap',
  git: 'apt-get install git',
  wrk: 'apt-get install wrk',
  curl: 'apt-get install curl',
  taskset: 'apt-get install util-linux',
  openssl: 'apt-get install openssl',
  unzip: 'apt-get install unzip',
  cp: 'apt-get install coreutils',
  sync: 'apt-get install coreutils',
  terraform: 'https://developer.hashicorp.com/terraform/install',
  tofu: 'https://opentofu.org/docs/intro/install/',
  terragrunt: 'https://terragrunt.gruntwork.io/docs/getting-started/install/',
} as const

/** A program that the benchmark drives. */
export type BenchToolName = keyof typeof SOURCES

/**
 * Also searches `sbin`, where Debian installs servers.
 * @throws Error that says how to install the tool
 */
export function resolveToolPath(tool: BenchToolName): string {
  const found = find(tool)
  if (found === undefined) throw missing([tool])
  return found
}

/** @throws Error that names all that is missing, and how to install it */
export function assertToolsInstalled(tools: Iterable<BenchToolName>): void {
  const absent = [...new Set(tools)].filter((tool) => find(tool) === undefined)
  if (absent.length > 0) throw missing(absent)
}

/** The first line of a tool's version output. Some tools print it to stderr. */
export function readToolVersion(tool: BenchToolName, args: string[]): string {
  const { stdout, stderr } = spawnSync(resolveToolPath(tool), args, { encoding: 'utf8' })
  const line = `${stdout}${stderr}`.split('\n', 1)[0] ?? ''
  return line.replace(/^nginx version: /, '').split(' (')[0] ?? ''
}

function find(tool: BenchToolName): string | undefined {
  for (const directory of [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin', '/usr/local/sbin']) {
    const path = join(directory, tool)
    try {
      accessSync(path, constants.X_OK)
      return path
    } catch {
      // Not in this directory.
    }
  }
  return undefined
}

function missing(tools: readonly BenchToolName[]): Error {
  return new Error(tools.map((tool) => `${tool} is not installed: ${SOURCES[tool]}`).join('\n'))
}
