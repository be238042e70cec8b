import { execFile } from 'node:child_process'
import type { X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { getErrnoCode } from '../base/files/storage-error.ts'
import { parseCertificates } from '../base/net/ca-certificates.ts'
import { readCertificates } from '../base/tls/certificate-files.ts'
import { findMirrorCaFile } from '../config/ca-files.ts'
import { isGitLfsSmudgeEnabled, LIST_LFS_FILTERS_ARGS } from '../terraform/protocol/git-lfs.ts'
import { listGitUrlPrefixes } from '../terraform/protocol/git-rules.ts'
import { findGitVersionProblem } from '../terraform/protocol/git-version.ts'
import type { DoctorContext } from './doctor-context.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'
import { sendDoctorProbeRequest } from './probe-request.ts'

/** A placeholder for any repository on a host. */
const SAMPLE_REPOSITORY = 'owner/name.git'
const USER_INFO = /\/\/[^/]*@/

type Git = (...args: string[]) => Promise<string>

/** Checks that git is installed, and that git on this machine fetches the served repositories from the mirror. */
export async function diagnoseGitVersionAndConfig(
  context: DoctorContext,
  signal: AbortSignal,
): Promise<readonly DoctorFinding[]> {
  const { config, baseUrl, env } = context
  const git = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)('git', args, { env, signal })).stdout.trim()
  const report = createDoctorFindingFactory('git')
  try {
    const problem = findGitVersionProblem(await git('--version'))
    if (problem !== undefined) return [report.problem(problem, "Install a newer git on the mirror's machine.")]
  } catch (error) {
    signal.throwIfAborted()
    const fault = `git cannot be run (${getErrnoCode(error) ?? 'it failed'}), so no repository can be served`
    return [report.problem(fault, "Install git on the mirror's machine.")]
  }
  const mirror = baseUrl?.href ?? `https://localhost:${config.listen.port}/`
  const findings: DoctorFinding[] = []
  for (const host of Object.keys(config.git)) findings.push(await checkHost(git, host, { mirror, signal }, context))
  const usesMirror = findings.some(({ verdict }) => verdict !== 'skipped')
  if (usesMirror && isGitLfsSmudgeEnabled(await readSetting(git, ...LIST_LFS_FILTERS_ARGS), env)) {
    const fault = 'git-lfs is active on this machine, so `init` fails for repositories with files in LFS'
    findings.push(report.warning(fault, 'Set GIT_LFS_SKIP_SMUDGE=1: the mirror does not serve those files.'))
  }
  return findings
}

async function checkHost(
  git: Git,
  host: string,
  { mirror, signal }: { mirror: string; signal: AbortSignal },
  context: DoctorContext,
): Promise<DoctorFinding> {
  const report = createDoctorFindingFactory(`git: ${host}`)
  const mirrorPrefix = `${mirror}git/${host}/`
  const forms = listGitUrlPrefixes(context.config.git).flatMap((rule) => (rule.host === host ? [rule.prefix] : []))
  const { targets, bypassing } = await findTargets(git, forms)
  if (targets.length === 0)
    return report.skipped(
      'git on this machine contacts the host directly; `client-config --git` prints what clients need',
    )
  const other = targets.find((target) => !target.replace(USER_INFO, '//').startsWith(mirrorPrefix))
  if (other !== undefined) {
    return report.problem(
      `another insteadOf rule redirects git on this machine to ${URL.parse(other)?.host || 'another address'}`,
      'Delete that rule: `git config --show-origin --get-regexp insteadof` shows where it is.',
    )
  }
  const variable = context.env.GIT_SSL_CAINFO
  const key = `http.${mirror}.sslCAInfo`
  const file = variable || (await readSetting(git, '--path', '--get-urlmatch', 'http.sslCAInfo', mirrorPrefix))
  const fault = await findCaFileProblem(file, context, signal)
  if (fault === undefined && bypassing.length > 0) {
    return report.warning(
      `git on this machine bypasses the mirror for sources that begin with ${bypassing.join(' or ')}`,
      'Add the missing insteadOf rules: `client-config --git gitconfig` prints all of them.',
    )
  }
  if (fault === undefined && context.config.auth?.anonymous === 'refuse' && !(await hasCredentials(git, targets))) {
    const text = 'git on this machine uses the mirror, but has no header, password or credential helper for its token'
    return report.warning(text, 'Add the token: `client-config --git gitconfig --token` prints the setting.')
  }
  if (fault === undefined) return report.ok('git on this machine uses the mirror')
  return report.problem(
    `git on this machine uses the mirror, but does not trust its certificate: ${variable ? 'GIT_SSL_CAINFO' : 'sslCAInfo'} ${fault}`,
    variable
      ? `That variable overrides ${key}: unset it, or set it to a bundle with the mirror's CA.`
      : `Set ${key} to a file with the mirror's CA: git ignores SSL_CERT_FILE on many systems.`,
  )
}

async function hasCredentials(git: Git, [url = '']: readonly string[]): Promise<boolean> {
  const has = async (key: string) => (await readSetting(git, '--get-urlmatch', key, url)) !== ''
  return USER_INFO.test(url) || (await has('http.extraHeader')) || (await has('credential.helper'))
}

/** Describes what is wrong with git's CA file. `file` is empty if none is set. */
async function findCaFileProblem(
  file: string,
  { config, baseUrl }: DoctorContext,
  signal: AbortSignal,
): Promise<string | undefined> {
  const hasOwnCa = config.listen.tls !== 'off' && 'auto' in config.listen.tls
  if (file === '') return hasOwnCa ? 'is not set' : undefined
  const pem = await readFile(file, 'utf8').catch((error: Error) => error)
  if (pem instanceof Error) return `names ${file}, which cannot be read (${getErrnoCode(pem)})`
  const [own] = await readCertificates(await findMirrorCaFile(config))
  if (!hasOwnCa || own === undefined) return undefined
  const trusted = parseCertificates(pem)
  if (trusted.some(({ raw }) => raw.equals(own.raw))) return undefined
  const response =
    baseUrl && (await sendDoctorProbeRequest(baseUrl, { headersOnly: true }, signal).catch(() => undefined))
  const chain = response?.chain ?? (await readCertificates(join(config.stateDir, 'tls', 'server.pem')))
  const chainsTo = (ca: X509Certificate) => chain.some((each) => each.checkIssued(ca))
  // An earlier certificate of the mirror's CA is fine. A reverse proxy may present a certificate from another CA.
  return trusted.some(chainsTo) || (response && !chainsTo(own))
    ? undefined
    : `names ${file}, which lacks the mirror's CA`
}

/**
 * Returns the URLs, with any credentials, to which `insteadOf` rules rewrite the prefixes in `forms`, and the prefixes
 * that no rule covers. A rule may apply to only one owner or repository.
 */
async function findTargets(git: Git, forms: readonly string[]): Promise<{ targets: string[]; bypassing: string[] }> {
  const rules = await readSetting(git, '--get-regexp', '^url\\..*\\.insteadof$')
  const prefixes = rules.split('\n').map((line) => line.slice(line.indexOf(' ') + 1))
  const targets: string[] = []
  for (const prefix of new Set([...forms, ...prefixes.filter((each) => forms.some((form) => each.startsWith(form)))])) {
    const target = await git('ls-remote', '--get-url', prefix + SAMPLE_REPOSITORY)
    if (target !== prefix + SAMPLE_REPOSITORY) targets.push(target)
  }
  const overlaps = (form: string) =>
    prefixes.some((each) => each !== '' && (each.startsWith(form) || form.startsWith(each)))
  return { targets, bypassing: forms.filter((form) => !overlaps(form)) }
}

/** Git fails if there is no such setting. */
function readSetting(git: Git, ...args: string[]): Promise<string> {
  return git('config', ...args).catch(() => '')
}
