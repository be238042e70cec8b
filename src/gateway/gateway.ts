import { once } from 'node:events'
import { createServer } from 'node:http'
import { MirrorError } from '../base/errors.ts'
import { createLog, type LogOptions } from '../base/log.ts'
import { GatewayController } from './controller.ts'
import { GatewayDataPlane } from './data-plane/data-plane.ts'
import { KubeApiClient } from './kubernetes/api-client.ts'
import { loadKubeConnectionConfig } from './kubernetes/connection-config.ts'
import type { GatewayControllerSettings } from './settings.ts'

/** Running downloads get this long when the gateway stops. */
const STOP_GRACE_MS = 30_000

export interface RunGatewayOptions extends Omit<GatewayControllerSettings, 'namespace'> {
  readonly namespace?: string
  readonly kubeconfig?: string
  readonly listenAddress?: string
  readonly healthPort: number
  readonly logLevel: LogOptions['level']
}

/**
 * Runs the gateway until `stopped` resolves and the running requests have ended.
 * @throws MirrorError `CONFIGURATION` without credentials for a cluster, or if the health port cannot be opened
 */
export async function runGateway(options: RunGatewayOptions, stopped: Promise<unknown>): Promise<void> {
  const log = createLog({ level: options.logLevel, format: 'auto' }, process.stderr)
  const connectionConfig = await loadKubeConnectionConfig(options.kubeconfig, process.env)
  const settings = { ...options, namespace: options.namespace ?? connectionConfig.namespace }

  await using parts = new AsyncDisposableStack()
  const client = parts.use(new KubeApiClient(connectionConfig))
  const dataPlane = parts.adopt(new GatewayDataPlane(options.listenAddress, log), (plane) => plane.close(STOP_GRACE_MS))
  const controller = parts.use(new GatewayController({ settings, client, dataPlane, log }))
  parts.use(await serveProbes(controller, options))
  await stopped
  log.info('stopping: running downloads may finish')
}

async function serveProbes(
  controller: GatewayController,
  { healthPort, listenAddress }: RunGatewayOptions,
): Promise<Disposable> {
  const server = createServer(({ url }, response) => {
    if (url === '/readyz' && !controller.isReady) response.writeHead(503).end('waiting for the Kubernetes API\n')
    else if (url === '/readyz' || url === '/healthz') response.end('ok\n')
    else response.writeHead(404).end()
  })
  await once(server.listen(healthPort, listenAddress), 'listening').catch((error: Error) => {
    const message = `cannot serve the probes: ${error.message}. Check --health-port and --listen-address`
    throw new MirrorError('CONFIGURATION', message, {})
  })
  return { [Symbol.dispose]: () => server.close().closeAllConnections() }
}
