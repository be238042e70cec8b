import { setTimeout as sleep } from 'node:timers/promises'
import type { Log } from '../base/log.ts'
import { GatewayCertificateIssuer } from './certificate-issuer.ts'
import type { GatewayDataPlane } from './data-plane/data-plane.ts'
import type { KubeApiClient } from './kubernetes/api-client.ts'
import { type KubeClusterSnapshot, readKubeClusterSnapshot } from './kubernetes/cluster.ts'
import { KubeWatchCache } from './kubernetes/watch-cache.ts'
import { KubeWriteQueue } from './kubernetes/write-queue.ts'
import { listGatewayHostsNeedingCertificates } from './reconcile/certificates.ts'
import { listManagedGateways } from './reconcile/gateway-classes.ts'
import { type GatewayReconcilePlan, planGatewayReconciliation } from './reconcile/reconcile.ts'
import type { GatewayControllerSettings } from './settings.ts'

/**
 * The pause after reconciling is a multiple of its duration, so that requests get most of the time in a busy cluster.
 */
const PAUSE_FACTOR = 4
const MIN_PAUSE_MS = 20
const MAX_PAUSE_MS = 1_000

/** The controller closes none of these. */
export interface GatewayControllerParts {
  readonly settings: GatewayControllerSettings
  readonly client: KubeApiClient
  readonly dataPlane: GatewayDataPlane
  readonly log: Log
}

/** Reconciles after each change in the cluster, until it is disposed. */
export class GatewayController implements AsyncDisposable {
  /** True once the first routing table is applied. Stays true while the API server is unreachable. */
  isReady = false

  readonly #parts: GatewayControllerParts
  readonly #watchCache: KubeWatchCache
  readonly #writeQueue: KubeWriteQueue
  readonly #certificateIssuer: GatewayCertificateIssuer
  readonly #running: Promise<void>
  #change = Promise.withResolvers<void>()
  #isStopping = false
  #missingCrds = ''

  constructor(parts: GatewayControllerParts) {
    const { client, log, settings } = parts
    this.#parts = parts
    this.#watchCache = new KubeWatchCache({ client, log, onChange: () => this.#change.resolve() })
    this.#writeQueue = new KubeWriteQueue(client, log)
    this.#certificateIssuer = new GatewayCertificateIssuer(settings)
    this.#running = this.#run()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true
    this.#change.resolve()
    await this.#running
    this.#watchCache[Symbol.dispose]()
    this.#writeQueue[Symbol.dispose]()
  }

  async #run(): Promise<void> {
    const { log } = this.#parts
    while (!this.#isStopping) {
      this.#change = Promise.withResolvers()
      const start = performance.now()
      await this.#reconcileOnce().catch((err: unknown) =>
        log.error({ err }, 'cannot reconcile; the last routes stay in use'),
      )
      const ms = Math.round(performance.now() - start)
      log.debug({ ms }, 'reconciled')
      await sleep(Math.min(MIN_PAUSE_MS + PAUSE_FACTOR * ms, MAX_PAUSE_MS))
      await this.#change.promise
    }
  }

  async #reconcileOnce(): Promise<void> {
    const { settings, dataPlane, log } = this.#parts
    const read = await this.#watchCache.read((reader) => this.#plan(readKubeClusterSnapshot(reader, settings)))
    if (read !== undefined) await dataPlane.apply(read.result.table)
    // With an outdated view, this replica would undo the work of the other one.
    this.#writeQueue.replace(read === undefined || read.isStale ? [] : read.result.writes)
    if (read === undefined) return

    const missing = read.result.missingCrds.join(', ')
    if (missing && missing !== this.#missingCrds) log.warn({ missing }, 'waiting for CRDs of the Gateway API')
    this.#missingCrds = missing
    if (!this.isReady) log.info({ controllerName: settings.controllerName }, 'ready')
    this.isReady = true
  }

  async #plan(cluster: KubeClusterSnapshot): Promise<GatewayReconcilePlan & Pick<KubeClusterSnapshot, 'missingCrds'>> {
    const { settings } = this.#parts
    const date = new Date()
    const hostnames = listGatewayHostsNeedingCertificates(listManagedGateways(cluster, settings.controllerName))
    const generated = await this.#certificateIssuer.update(cluster, hostnames, date)
    const now = date.toISOString().replace(/\.\d+/, '')
    const { table, writes } = planGatewayReconciliation({ cluster, settings, generated: generated.certificates, now })
    return { table, writes: [...generated.writes, ...writes], missingCrds: cluster.missingCrds }
  }
}
