import { unescape as decodePath } from 'node:querystring'
import { formatPlatform } from '../../terraform/protocol/platform.ts'
import {
  PROGRAM_RELEASES_PATH,
  parseProgramArchivePlatform,
  parseProgramReleasePath,
} from '../../terraform/protocol/programs.ts'
import {
  formatRepositoryAddress,
  type RepositoryAddress,
  tryParseRepositoryAddress,
} from '../../terraform/protocol/repository-address.ts'

const PROVIDER_ARCHIVE = /^v1\/providers\/([^/]+\/[^/]+\/[^/]+)\/([^/]+)\/(?:~[^/]*\/)?archives\/([^/]+)\//
const MODULE_LOCATION = /^v1\/modules\/([^/]+\/[^/]+\/[^/]+\/[^/]+)\/([^/]+)\/download$/
const PROVIDER_DOWNLOAD = /^v1\/providers\/([^/]+\/[^/]+\/[^/]+)\/([^/]+)\/download\/(\w+)\/(\w+)$/
const REGISTRY_ITEM = /^v1\/(?:providers\/((?:[^/]+\/){2}[^/]+)|modules\/((?:[^/]+\/){3}[^/]+))\//
/** Git's first request. The groups are the host and the repository. */
export const GIT_INFO_REFS_PATTERN = /^git\/([^/]+)\/(.+)\/info\/refs(?:\?.*)?$/

/** The version of a module or provider whose location a path requests; undefined for every other path. */
export function parseRegistryDownloadPath(
  path: string,
): { address: string; version: string; platform: string } | undefined {
  const [, address, version = '', ...platform] = MODULE_LOCATION.exec(path) ?? PROVIDER_DOWNLOAD.exec(path) ?? []
  if (address === undefined) return undefined
  return { address: decodePath(address), version: decodePath(version), platform: platform.join('_') }
}

/** The module whose location a path requests; undefined for every other path. */
export function parseModuleDownloadPath(path: string): string | undefined {
  const [, address] = MODULE_LOCATION.exec(path) ?? []
  return address && decodePath(address)
}

/** Resolves the location of a module as clients do. Other forms, such as `github.com/acme/net`, are not relative. */
export function resolveModuleLocation(location: string, base: string | URL): string {
  return /^\.{0,2}\//.test(location) ? new URL(location, base).href : location
}

/** The repository of git's first request; undefined for every other path. */
export function findRepositoryInExecRequestPath(path: string): RepositoryAddress | undefined {
  const [, host, name = ''] = GIT_INFO_REFS_PATTERN.exec(path) ?? []
  return host === undefined ? undefined : tryParseRepositoryAddress(host, decodePath(name))
}

/** The address that a path requests, in the format of `getWarmListLineAddress`. */
export function findItemAddressInExecRequestPath(path: string): string | undefined {
  const [, provider, module] = REGISTRY_ITEM.exec(path) ?? []
  const item = provider ?? module ?? requestPathToWarmListLine(path)
  return item && getWarmListLineAddress(item)
}

/** The download that a path requests, as a line for `warm --from-file`. */
export function requestPathToWarmListLine(path: string): string | undefined {
  const repository = findRepositoryInExecRequestPath(path)
  if (repository !== undefined) return `module ${formatRepositoryAddress(repository)}`
  if (path.startsWith(PROGRAM_RELEASES_PATH)) return findProgramItem(path.slice(PROGRAM_RELEASES_PATH.length))
  const [, ...provider] = PROVIDER_ARCHIVE.exec(path) ?? []
  const [, ...module] = MODULE_LOCATION.exec(path) ?? []
  const fields = module.length > 0 ? ['module', ...module] : provider
  return fields.length === 0 ? undefined : decodePath(fields.join(' '))
}

function findProgramItem(path: string): string | undefined {
  const { program, version = '', filename = '' } = parseProgramReleasePath(path) ?? {}
  const platform = program && parseProgramArchivePlatform(program, version, filename)
  return platform && `${program.name} ${version} ${formatPlatform(platform)}`
}

/** The address in a line for `warm --from-file`. */
export function getWarmListLineAddress(item: string): string {
  return decodePath(item.replace(/^(?:module )?(?:git::https:\/\/)?|(?: |\/\/).*/g, '')).toLowerCase()
}
