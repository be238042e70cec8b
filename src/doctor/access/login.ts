import { join } from 'node:path'
import { readCertificates } from '../../base/net/ca-certificates.ts'
import { trustFolderOf } from '../../base/tls/tls-identity.ts'
import type { CheckContext } from '../check-context.ts'
import { readGoRoots } from '../go-roots.ts'
import type { Login } from '../mirror-question.ts'

/** Credentials for a server that clients on this machine trust, or that the mirror's own authority vouches for. */
export async function createLogin(authorization: string, { config, env }: CheckContext): Promise<Login> {
  const { certificates } = await readGoRoots(env)
  const own = await readCertificates(join(trustFolderOf(config), 'ca.pem'))
  return { authorization, roots: [...certificates, ...own].map(String) }
}
