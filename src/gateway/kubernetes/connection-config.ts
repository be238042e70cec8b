import { isIPv6 } from 'node:net'
import { dirname, join, resolve } from 'node:path'
import { parse } from 'yaml'
import { z } from 'zod'
import { MirrorError } from '../../base/errors.ts'
import { readTextFile } from '../../base/files/text-file.ts'

const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'

/** Where the API server is, and how the gateway authenticates. */
export interface KubeConnectionConfig {
  readonly server: string
  /** The pod's namespace, or that of the kubeconfig's context. */
  readonly namespace: string
  readonly tls: { readonly ca?: string; readonly cert?: string; readonly key?: string; readonly servername?: string }
  /** Called for each request, because the kubelet rotates the token. */
  readToken(): Promise<string | undefined>
}

/**
 * Reads the kubeconfig if there is one, otherwise the pod's service account.
 * @throws MirrorError `CONFIGURATION`
 */
export async function loadKubeConnectionConfig(
  kubeconfig: string | undefined,
  env: NodeJS.ProcessEnv,
): Promise<KubeConnectionConfig> {
  try {
    return await (kubeconfig ? readKubeconfig(kubeconfig) : readServiceAccount(env))
  } catch (error) {
    // Further lines of a YAML error quote the file, which has secrets.
    const [reason] = (error as Error).message.split(/:?\n/)
    const source = kubeconfig ? `the kubeconfig ${kubeconfig}` : 'a service account'
    throw new MirrorError('CONFIGURATION', `cannot use ${source}: ${reason}`, {})
  }
}

async function readServiceAccount(env: NodeJS.ProcessEnv): Promise<KubeConnectionConfig> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = env
  if (!host) throw new Error('this is not a pod. Outside a cluster, pass --kubeconfig FILE')
  const read = (name: string) => readTrimmed(join(SERVICE_ACCOUNT, name))
  return {
    server: `https://${isIPv6(host) ? `[${host}]` : host}:${port}`,
    namespace: await read('namespace'),
    tls: { ca: await read('ca.crt') },
    readToken: () => read('token'),
  }
}

const named = <T extends z.ZodRawShape>(shape: T) => z.array(z.object({ name: z.string(), ...shape }))
const fields = z.record(z.string(), z.string().catch(''))
const KubeconfigSchema = z.object({
  'current-context': z.string(),
  contexts: named({ context: fields }),
  clusters: named({ cluster: fields }),
  users: named({ user: fields }),
})

async function readKubeconfig(file: string): Promise<KubeConnectionConfig> {
  const { data: config } = KubeconfigSchema.safeParse(
    parse(await readTextFile(file), { merge: true, logLevel: 'error' }),
  )
  const context = config?.contexts.find(({ name }) => name === config['current-context'])?.context
  const cluster = config?.clusters.find(({ name }) => name === context?.cluster)?.cluster
  const user = config?.users.find(({ name }) => name === context?.user)?.user
  if (!context || !cluster || !user) throw new Error('it needs a current-context with a cluster and a user')
  if (!cluster.server?.startsWith('https://')) throw new Error('the server must be an https URL')

  const readPath = async (path: string | undefined) => (path ? readTrimmed(resolve(dirname(file), path)) : undefined)
  const readPem = async (section: Record<string, string>, name: string) =>
    Buffer.from(section[`${name}-data`] ?? '', 'base64').toString() || readPath(section[name])
  const ca = await readPem(cluster, 'certificate-authority')
  const cert = await readPem(user, 'client-certificate')
  const key = await readPem(user, 'client-key')
  const servername = cluster['tls-server-name']
  const readToken = async () => (await readPath(user.tokenFile)) ?? user.token
  if (!(await readToken()) && !(cert && key)) {
    throw new Error('the user needs a token or a client certificate. Credential plugins are not supported')
  }
  return {
    server: cluster.server.replace(/\/$/, ''),
    namespace: context.namespace || 'default',
    tls: { ...(ca && { ca }), ...(cert && key && { cert, key }), ...(servername && { servername }) },
    readToken,
  }
}

async function readTrimmed(file: string): Promise<string> {
  return (await readTextFile(file)).trim()
}
