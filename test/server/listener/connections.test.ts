import { once } from 'node:events'
import { connect } from 'node:net'
import { expect, test } from 'vitest'
import { capConnectionsToUlimit } from '../../../src/server/listener/connections.ts'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { createRecordingLog } from '../mirror/parts-fixture.ts'

test('at maxConnections, idle connections are closed, extra requests get 503, and running requests finish', async () => {
  await using origin = await startOrigin()
  await origin.publish({ provider: 'acme/slow', version: '1.0.0' })
  await using mirror = await startMirror({ origin, config: { listen: { port: 0, maxConnections: 16 } } })
  origin.fault({ kind: 'archive', times: 1 }, { hang: true })
  const running = Array.from({ length: 9 }, () => mirror.archive('acme/slow', '1.0.0', 'linux_amd64'))
  const rejected = await Promise.race(running)
  expect(rejected).toMatchObject({ status: 503, headers: { 'retry-after': '1' } })
  expect(rejected.json()).toMatchObject({ code: 'OVERLOADED', error: expect.stringContaining('listen.maxConnections') })

  using idle = new DisposableStack()
  let closed = 0
  for (let count = 0; count < 20; count++) {
    const socket = connect(Number(new URL(mirror.url).port), '127.0.0.1').on('close', () => closed++)
    idle.defer(() => socket.destroy())
    await once(socket, 'connect')
  }
  await expect.poll(() => closed).toBe(12)
  expect((await mirror.request('/healthz')).status).toBe(200)
  // The mirror retries the interrupted download.
  await origin.until(() => origin.count('archive') === 1)
  await origin.stop()
  await origin.start()
  expect((await Promise.all(running)).filter(({ status }) => status === 200)).toHaveLength(8)
  expect((await mirror.index('acme/slow')).status).toBe(200)
})

test.each([
  [1_024, 341, 1],
  [4_096, 2_048, 1],
  [65_536, 4_096, 0],
])('a limit of %d open files allows %d connections', (openFiles, connections, warnings) => {
  const { log, lines } = createRecordingLog()
  expect([capConnectionsToUlimit(4_096, log, openFiles), lines.length]).toEqual([connections, warnings])
})
