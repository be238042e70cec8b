import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test } from 'vitest'
import { StoppableThread } from '../../../src/base/concurrency/stoppable-thread.ts'
import { createScratchDirectory, makeZip } from '../../terraform/verify/zip-fixture.ts'

const source = (path: string) => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url).href)

/**
 * Node.js sets `_writeState` after it has created a native zlib stream and before it initializes it. Pausing there
 * turns a window of microseconds into one that the main thread hits every time.
 */
const PAUSE_IN_ZLIB = `
  const { InflateRaw } = require('node:zlib')
  Object.defineProperty(InflateRaw.prototype, '_writeState', {
    set(value) {
      Object.defineProperty(this, '_writeState', { value })
      new BroadcastChannel('zlib').unref().postMessage('half built')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100)
    },
  })`

const HASH = `
  import { PackageHasher } from ${source('terraform/verify/h1-worker.ts')}
  const hasher = new PackageHasher()
  hasher.hash('a.zip')`

const UNPACK = `
  import { unpackModuleInWorker } from ${source('terraform/module-archive/unpack-thread.ts')}
  const cancel = new AbortController()
  const job = { path: 'a.zip', spoolPath: 'spool', limits: { files: 10, unpackedBytes: 1000 } }
  const unpacking = unpackModuleInWorker(job, cancel.signal).catch(() => {})`

describe('a worker thread that is creating a zlib stream', () => {
  test.each([
    ['when the hasher is closed', HASH, 'await hasher[Symbol.asyncDispose]()'],
    ['when the process runs out of work', HASH, ''],
    ['when unpacking is cancelled', UNPACK, 'cancel.abort(); await unpacking'],
    ['when the process exits', UNPACK, 'process.exit(0)'],
  ])('does not crash the process %s', async (_name, start, stop) => {
    await using directory = await createScratchDirectory()
    await directory.write('a.zip', await makeZip([['file', 'content']]))
    const script = `${start}
      const channel = new BroadcastChannel('zlib')
      await new Promise((resolve) => { channel.onmessage = resolve })
      channel.close()
      console.log('stopping')
      ${stop}`
    const preload = await directory.write('pause.cjs', Buffer.from(PAUSE_IN_ZLIB))
    const main = await directory.write('main.mjs', Buffer.from(script))
    const running = promisify(execFile)(process.execPath, ['-r', preload, main], {
      cwd: directory.path,
      timeout: 60_000,
    })
    expect(await running).toEqual({ stdout: 'stopping\n', stderr: '' })
  })
})

test('a thread that never returns to its event loop is terminated', async () => {
  await using directory = await createScratchDirectory()
  const script = `
    import { parentPort } from 'node:worker_threads'
    import { exitThreadOnStopRequest } from ${source('base/concurrency/stoppable-thread.ts')}
    exitThreadOnStopRequest()
    parentPort.postMessage('stuck')
    for (;;);`
  const entry = pathToFileURL(await directory.write('stuck.mjs', Buffer.from(script)))
  const listeners = process.listeners('exit')
  const worker = new StoppableThread(entry, { maxHeapMb: 64, graceMs: 10 })
  await once(worker, 'message')
  await worker.stop()
  expect(worker.threadId).toBe(-1)
  expect(listeners).toEqual(expect.arrayContaining(process.listeners('exit')))
})
