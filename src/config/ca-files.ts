import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { MirrorError } from '../base/errors.ts'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { decodeText, readSettingFile } from '../base/files/text-file.ts'
import type { Config, OriginConfig } from './schema.ts'
import { formatSettingPath, type SettingPath } from './schema-path.ts'

/**
 * The trusted certificates for origins and hosts, by file path.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readConfiguredCaFiles(config: Config): Promise<ReadonlyMap<string, string>> {
  const pem = new Map<string, string>()
  for (const { path, caFile } of listCaFiles(config)) {
    if (!pem.has(caFile)) pem.set(caFile, await readPemCertificateFile(caFile, formatSettingPath([...path, 'caFile'])))
  }
  return pem
}

/** The CA files that the configuration names, each with the path of its section. */
export function listCaFiles({
  upstream,
  parent,
  origins,
  programs = {},
  hosts,
}: Config): { path: SettingPath; caFile: string }[] {
  const sections: [SettingPath, { caFile?: string }][] = [
    [['upstream'], upstream],
    [['parent'], parent ?? {}],
    ...Object.entries(origins).map(([host, origin]): [SettingPath, OriginConfig] => [['origins', host], origin]),
    ...Object.entries(programs).map(([name, site]): [SettingPath, typeof site] => [['programs', name], site]),
    ...Object.entries(hosts).map(([host, known]): [SettingPath, typeof known] => [['hosts', host], known]),
  ]
  return sections.flatMap(([path, { caFile }]) => (caFile === undefined ? [] : [{ path, caFile }]))
}

/**
 * Reads certificates. `key` is the configuration key that names the file.
 * @throws MirrorError `CONFIGURATION`
 */
export async function readPemCertificateFile(file: string, key: string): Promise<string> {
  const text = decodeText(await readSettingFile(file, key))
  if (text.includes('-----BEGIN CERTIFICATE-----')) return text
  throw new MirrorError('CONFIGURATION', `${key}: ${file} contains no PEM certificate`, { key })
}

/**
 * The CA that the mirror has created. Other users cannot open `stateDir`, so they read the copy.
 * @throws plain system errors
 */
export function readMirrorPrivateCa({ stateDir, dataDir }: Pick<Config, 'stateDir' | 'dataDir'>): Promise<string> {
  return readFile(join(stateDir, 'tls', 'ca.pem'), 'utf8').catch((error: unknown) =>
    getErrnoCode(error) === 'EACCES' ? readFile(join(dataDir, 'trust', 'ca.pem'), 'utf8') : Promise.reject(error),
  )
}

/** The file of that CA for clients: the copy that all users can read, unless another program's file has its name. */
export async function findMirrorCaFile({ stateDir, dataDir }: Pick<Config, 'stateDir' | 'dataDir'>): Promise<string> {
  const [original, copy] = [join(stateDir, 'tls', 'ca.pem'), join(dataDir, 'trust', 'ca.pem')]
  const [own, copied] = await Promise.all([original, copy].map((file) => readFile(file, 'utf8').catch(() => undefined)))
  return own === undefined || own === copied ? copy : original
}
