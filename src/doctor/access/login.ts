import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { trustFolderOf } from '../../base/tls/tls-identity.ts'
import type { CheckContext } from '../check-context.ts'
import { parseCertificates, readGoRoots } from '../go-roots.ts'
import type { Login } from '../mirror-question.ts'

/** Credentials for a server that clients on this machine trust, or that the mirror's own authority vouches for. */
export async function createLogin(authorization: string, { config, env }: CheckContext): Promise<Login> {
  const { certificates } = await readGoRoots(env)
  const own = await readFile(join(trustFolderOf(config), 'ca.pem'), 'utf8').catch(() => '')
  return { authorization, roots: [...certificates, ...parseCertificates(own)].map(String) }
}
