import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { IncomingMessage } from 'node:http'
import { expect, onTestFinished, test } from 'vitest'
import { startMirror } from '../../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../../fixtures/origin/origin.ts'

const REQUESTS = 'http.server.request.start'

test.each([{}, { range: 'bytes=1-' }])(
  'the idle timeout does not disconnect a client while its archive is being fetched (%o)',
  async (headers) => {
    await using origin = await startOrigin()
    await using mirror = await startMirror({ origin })
    await origin.publish({ provider: 'acme/widget', version: '1.0.0' })
    const path = mirror.archivePath('acme/widget', '1.0.0', 'linux_amd64')
    // The timeout is five minutes, so the test reads its value at each origin request instead of waiting for it.
    let waiting: IncomingMessage | undefined
    const limits = new Set<number | undefined>()
    const onRequest = (message: unknown): void => {
      const { request } = message as { request: IncomingMessage }
      if (request.url === path) waiting = request
      else if (request.url?.includes('.zip')) limits.add(waiting?.socket.timeout)
    }
    subscribe(REQUESTS, onRequest)
    onTestFinished(() => void unsubscribe(REQUESTS, onRequest))
    expect((await mirror.request(path, { headers })).status).toBeLessThan(300)
    expect([...limits]).toEqual([0])
  },
)
