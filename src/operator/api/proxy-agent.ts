import type { Agent } from 'node:http'
import { createAgent, selectProxy, sendRequest } from '../../client/http-request.ts'
import { note } from '../../command-line/terminal/output.ts'
import type { Endpoint } from './endpoint.ts'
import { API_PATH } from './failure.ts'
import type { Trust } from './trust.ts'

const PROBE_LIMIT_MS = 5_000

/**
 * Connections through the proxy of the environment, as the client's commands make them. Undefined for a direct connection. The
 * admin API is often on a port or network that the proxy cannot reach, so the proxy is tried first, without the token.
 */
export async function findProxyAgent({ name, isOurs }: Endpoint, { options }: Trust): Promise<Agent | undefined> {
  if (isOurs) return undefined
  const url = new URL(API_PATH, name)
  try {
    if (selectProxy(url) === undefined) return undefined
    const agent = createAgent(url, options)
    const response = await sendRequest(url, agent, { signal: AbortSignal.timeout(PROBE_LIMIT_MS) })
    response.destroy()
    if (response.statusCode === 401) return agent
    throw new Error(`HTTP ${response.statusCode}`)
  } catch (error) {
    note(
      `connecting directly, because HTTPS_PROXY does not lead to the admin API (${(error as Error).message}); add ${url.hostname} to NO_PROXY`,
    )
    return undefined
  }
}
