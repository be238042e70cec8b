import { collectDefaultMetrics, Registry } from 'prom-client'

/** Gauges with names that end like counters, which promtool rejects. */
const MISNAMED = ['nodejs_active_handles_total', 'nodejs_active_requests_total', 'nodejs_active_resources_total']

let registry: Registry | undefined

/**
 * The default metrics of prom-client: CPU time, memory, open files, event loop delay, garbage collection. There is one registry
 * per process, because its observers cannot be removed.
 */
export function processMetrics(): Registry {
  if (registry === undefined) {
    registry = new Registry()
    collectDefaultMetrics({ register: registry })
    for (const name of MISNAMED) registry.removeSingleMetric(name)
  }
  return registry
}
