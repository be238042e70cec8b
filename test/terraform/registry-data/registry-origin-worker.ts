import { parentPort, workerData } from 'node:worker_threads'
import { readDataSetProviders } from './data-set.ts'
import { startMetadataOnlyOrigin } from './metadata-origin.ts'
import { createFakeProviderRegistry } from './registry-site.ts'

/** Serves the whole data set as a registry. Posts its address to the parent, and exits on any message. */

const { host, certificate } = workerData
const providers = readDataSetProviders().flatMap(({ name, data }) => (name === undefined ? [] : [{ name, data }]))
const origin = await startMetadataOnlyOrigin(await createFakeProviderRegistry(host, providers), certificate)
parentPort?.once('message', async () => {
  await origin[Symbol.asyncDispose]()
  parentPort?.close()
})
parentPort?.postMessage({ address: origin.address, proxy: origin.proxy })
