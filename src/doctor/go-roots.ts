import type { X509Certificate } from 'node:crypto'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parseCertificates } from '../base/net/ca-certificates.ts'

/** On Linux, Go reads the first of these files that exists, and all certificates in `DIRECTORIES`. */
const FILES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/pki/tls/cacert.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  '/etc/ssl/cert.pem',
]
const DIRECTORIES = ['/etc/ssl/certs', '/etc/pki/tls/certs']
const MAX_FILES = 2_000

/** What a Go program trusts here, and what is wrong with `SSL_CERT_FILE`, if anything is. */
export interface GoRootCertificates {
  readonly certificates: readonly X509Certificate[]
  readonly problem: string | undefined
}

/**
 * The certificates that Terraform and OpenTofu trust on this machine with this environment. `SSL_CERT_FILE` replaces
 * the system's file, and the colon-separated `SSL_CERT_DIR` replaces its directories.
 */
export async function readGoRootCertificates(env: NodeJS.ProcessEnv): Promise<GoRootCertificates> {
  const given = env.SSL_CERT_FILE
  const texts: string[] = []
  let problem: string | undefined
  for (const file of given ? [given] : FILES) {
    const text = await readFile(file, 'utf8').catch(() => undefined)
    if (text === undefined) continue
    texts.push(text)
    break
  }
  if (given && texts.length === 0) problem = `SSL_CERT_FILE names ${given}, which cannot be read`
  else if (given && parseCertificates(texts[0] ?? '').length === 0)
    problem = `SSL_CERT_FILE names ${given}, which contains no certificate`
  for (const directory of env.SSL_CERT_DIR ? env.SSL_CERT_DIR.split(':') : DIRECTORIES)
    texts.push(...(await readDirectory(directory)))
  const all = texts.flatMap(parseCertificates)
  return { certificates: [...new Map(all.map((each) => [each.fingerprint256, each])).values()], problem }
}

async function readDirectory(directory: string): Promise<string[]> {
  const names = await readdir(directory).catch(() => [])
  // Skip duplicates: the system's bundle, which is in this directory too, and the links named by hash.
  const files = names.filter((name) => /\.(pem|crt)$/.test(name) && name !== 'ca-certificates.crt').slice(0, MAX_FILES)
  return Promise.all(files.map((name) => readFile(join(directory, name), 'utf8').catch(() => '')))
}
