import { existsSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { getErrorMessage, MirrorError, tryOrUndefined } from '../../base/errors.ts'
import { readSettingFile, readSettingText } from '../../base/files/text-file.ts'
import type { Log } from '../../base/log.ts'
import { readCertificates, readTlsFiles } from '../../base/tls/certificate-files.ts'
import { listCaFiles, readPemCertificateFile } from '../../config/ca-files.ts'
import type { Config } from '../../config/schema.ts'
import { formatSettingPath, type SettingPath } from '../../config/schema-path.ts'
import { MIRRORED_PROGRAMS } from '../../terraform/protocol/programs.ts'
import { readPublisherKeys } from '../../terraform/verify/key-files.ts'
import { readProgramSigningKeys } from '../../terraform/verify/program-keys.ts'
import { readTrustedExportKeys } from '../../terraform/verify/signed-export.ts'
import { keyFileRecordKey } from '../in-house/origins.ts'
import { readInHouseSigningKeyFile } from '../in-house/signing.ts'
import { listSeedFiles } from '../seed/files.ts'
import { recordFilePath } from '../store/disk/record-path.ts'
import { readParentToken } from '../upstream/parent/token-file.ts'

/** A reload does not apply these sections, so their files must not hold up a revocation. */
const READ_AT_START = /^(?:listen|parent|shared|transparent)\./

interface FileProblem {
  readonly key: string
  readonly message: string
  /** The mirror does not start with it. */
  readonly isFatal: boolean
}

type FileSetting = [
  path: SettingPath,
  files: string | readonly string[] | undefined,
  read: (file: string, key: string) => Promise<unknown>,
  isFatal?: boolean,
]

/** Tries each file that the settings name with the function that reads it in a running mirror. Never rejects. */
export async function findFileProblems(config: Config): Promise<FileProblem[]> {
  const problems: FileProblem[] = []
  for await (const [path, named = [], read, isFatal = true] of listFileSettings(config)) {
    const [key, files] = [formatSettingPath(path), [named].flat()]
    // A pipe can be read only once, and may never end.
    if (files[0] === undefined || files.some((file) => tryOrUndefined(() => statSync(file).isFIFO()))) continue
    await read(files[0], key).catch((error) => problems.push({ key, message: getErrorMessage(error), isFatal }))
  }
  return problems
}

/**
 * Logs the problems that the mirror can run with.
 * @throws MirrorError `CONFIGURATION` with one line for each of the others
 */
export async function assertFilesUsable(config: Config, step: 'start' | 'reload', log: Log): Promise<void> {
  const fatal: FileProblem[] = []
  for (const problem of await findFileProblems(config)) {
    if (!problem.isFatal) log.warn(problem.message)
    else if (step === 'reload' && READ_AT_START.test(problem.key)) log.warn(`${problem.message}; a restart would fail`)
    else fatal.push(problem)
  }
  if (fatal[0])
    throw new MirrorError('CONFIGURATION', fatal.map((each) => each.message).join('\n'), { key: fatal[0].key })
}

/** Every path that a setting names, without the files of placeholders. */
export async function listNamedFiles(config: Config): Promise<string[]> {
  return (await Array.fromAsync(listFileSettings(config))).flatMap(([, files = []]) => files)
}

/** The CA and key files whose changes need a reload. Token files are read at each use. */
export async function listWatchedFiles(config: Config): Promise<string[]> {
  return (await Array.fromAsync(listFileSettings(config))).flatMap(([path, files = []]) =>
    /^(?:listen|shared|seed|transparent)\b|\.tokenFile$/.test(formatSettingPath(path)) ? [] : files,
  )
}

async function assertCoversHosts(certFile: string, hosts: readonly string[], key: string): Promise<void> {
  const [certificate] = await readCertificates(certFile)
  const missing = hosts.filter((host) => certificate && !certificate.checkHost(host, { subject: 'never' }))
  if (missing.length > 0) throw new Error(`${key}: ${certFile} is not valid for ${missing.join(', ')}; reissue it`)
}

async function* listFileSettings(config: Config): AsyncGenerator<FileSetting> {
  const { tls } = config.listen
  const { trustedExportKeys = [] } = config
  if (tls !== 'off' && 'certFile' in tls) yield [['listen', 'tls'], Object.values(tls), () => readTlsFiles(tls)]
  const { hosts = [], listen } = config.transparent ?? {}
  if (typeof listen?.tls === 'object') {
    const files = listen.tls
    yield [['transparent', 'listen', 'tls'], Object.values(files), (_, key) => readTlsFiles(files, key)]
    yield [['transparent', 'hosts'], files.certFile, (file, key) => assertCoversHosts(file, hosts, key), false]
  }
  yield [['parent', 'tokenFile'], config.parent?.tokenFile, readParentToken]
  yield [['shared', 'caFile'], config.shared?.caFile, readSettingFile]
  yield [['trustedExportKeys'], trustedExportKeys, () => readTrustedExportKeys(trustedExportKeys)]
  // The import decides whether the mirror can start without its seed.
  const readSeed = (seed: string) =>
    listSeedFiles(seed).catch((error: Error) => Promise.reject(new Error(`${seed}: ${error.message}`)))
  yield [['seed'], config.seed, readSeed, false]
  for (const { path, caFile } of listCaFiles(config))
    yield [[...path, 'caFile'], caFile, readPemCertificateFile, config.mode !== 'sealed']
  for (const [host, { sshKeyFile, knownHostsFile }] of Object.entries(config.hosts)) {
    yield [['hosts', host, 'sshKeyFile'], sshKeyFile, readSettingFile, false]
    yield [['hosts', host, 'knownHostsFile'], knownHostsFile, readSettingFile, false]
  }
  const hasWorked = (file = '') => existsSync(join(config.stateDir, 'records', recordFilePath(keyFileRecordKey(file))))
  for (const [host, { keys, signingKeyFile }] of Object.entries(config.origins)) {
    yield [['origins', host, 'keys'], keys, readPublisherKeys, !hasWorked(keys)]
    yield [['origins', host, 'signingKeyFile'], signingKeyFile, readInHouseSigningKeyFile, !hasWorked(signingKeyFile)]
  }
  for (const program of Object.values(MIRRORED_PROGRAMS)) {
    const read = (file: string, key: string) => readProgramSigningKeys(program, file, key)
    yield [['programs', program.name, 'keys'], config.programs?.[program.name]?.keys, read]
  }
  for (const [index, { keys, caFile, tokenFile }] of config.auth?.identities.entries() ?? []) {
    // Only a mirror with OIDC identities loads jose.
    const { readJwksFile } = await import('../access/oidc-issuer-connector.ts')
    yield [['auth', 'identities', index, 'keys'], keys, readJwksFile]
    yield [['auth', 'identities', index, 'caFile'], caFile, readPemCertificateFile, keys === undefined]
    yield [['auth', 'identities', index, 'tokenFile'], tokenFile, readSettingText, keys === undefined]
  }
}
