import { execFile } from 'node:child_process'
import { mkdir, readdir, readFile, symlink } from 'node:fs/promises'
import { stripTypeScriptTypes } from 'node:module'
import { getPriority } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import { PackageHasher } from '../../../src/terraform/verify/h1-worker.ts'
import { hashPackageZip } from '../../../src/terraform/verify/package-h1.ts'
import { createScratchDirectory, makeZip } from './zip-fixture.ts'

const run = promisify(execFile)
const root = new URL('../../../', import.meta.url)

/** A worker that counts its jobs, and does what the path says. */
const FAKE_WORKER = `
import { parentPort, threadId } from 'node:worker_threads'
import { exitThreadOnStopRequest } from ${JSON.stringify(new URL('src/base/concurrency/stoppable-thread.ts', root).href)}
exitThreadOnStopRequest()
let running = 0
parentPort.on('message', async (path) => {
  if (path === 'throw') throw new Error('odd job')
  if (path === 'exit') process.exit(7)
  if (path === 'grow') { const all = []; for (;;) all.push(new Array(1e6).fill({})) }
  if (path === 'hang') return
  running++
  await new Promise((resolve) => setTimeout(resolve, 5))
  parentPort.postMessage({ hashes: [], reason: path + ' ' + threadId + ' ' + running-- })
})`

async function createHasherWithFakeWorker(options: { jobTimeoutMs?: number; idleMs?: number } = {}) {
  const directory = await createScratchDirectory()
  const worker = pathToFileURL(await directory.write('odd-worker.mjs', Buffer.from(FAKE_WORKER)))
  const hasher = new PackageHasher({ worker, ...options })
  return {
    hasher,
    async [Symbol.asyncDispose]() {
      await hasher[Symbol.asyncDispose]()
      await directory[Symbol.asyncDispose]()
    },
  }
}

function threadOf({ reason = '' }: { reason?: string }): string {
  return reason.split(' ')[1] ?? ''
}

describe('PackageHasher', () => {
  it('computes the same hashes as hashPackageZip, and a bad zip does not affect other jobs', async () => {
    await using directory = await createScratchDirectory()
    await using hasher = new PackageHasher()
    const good = await directory.write(
      'good.zip',
      await makeZip([
        ['dir/', ''],
        ['dir/file', 'content'],
      ]),
    )
    const bad = await directory.write('bad.zip', Buffer.from('bad'))
    const outcomes = await Promise.all([hasher.hash(good), hasher.hash(bad), hasher.hash(good)])
    expect(outcomes).toEqual([await hashPackageZip(good), await hashPackageZip(bad), await hashPackageZip(good)])
    expect(outcomes[0]?.hashes).toHaveLength(2)
    expect(outcomes[1]?.hashes).toEqual([])
  })

  it('hashes one zip at a time, in order, in one thread', async () => {
    await using fake = await createHasherWithFakeWorker()
    const outcomes = await Promise.all(['a', 'b', 'c', 'd'].map((path) => fake.hasher.hash(path)))
    expect(outcomes.map(({ reason }) => reason?.replace(/ \d+ /, ' '))).toEqual(['a 1', 'b 1', 'c 1', 'd 1'])
    expect(new Set(outcomes.map(threadOf)).size).toBe(1)
  })

  it.each([
    ['throw', 'odd job'],
    ['exit', 'code 7'],
    ['grow', 'memory'],
  ])('loses only the job in which the worker crashes: %s', async (how, reason) => {
    await using fake = await createHasherWithFakeWorker()
    const [before, crashed, after] = await Promise.all(['a', how, 'b'].map((path) => fake.hasher.hash(path)))
    expect(before?.reason).toMatch(/^a /)
    expect(crashed).toEqual({ hashes: [], reason: expect.stringContaining(reason) })
    expect(after?.reason).toMatch(/^b \d+ 1$/)
  })

  it('aborts a hashing job that times out, and continues with a new worker', async () => {
    await using fake = await createHasherWithFakeWorker({ jobTimeoutMs: 1000 })
    const hung = await fake.hasher.hash('hang')
    expect(hung).toEqual({ hashes: [], reason: expect.stringContaining('longer than 1000 ms') })
    // On a busy machine, a new worker may take longer than that to start.
    await expect.poll(async () => (await fake.hasher.hash('a')).reason).toMatch(/^a /)
  })

  it('ends an idle worker and starts a new one when needed', async () => {
    await using fake = await createHasherWithFakeWorker({ idleMs: 1 })
    const first = await fake.hasher.hash('a')
    await expect.poll(async () => threadOf(await fake.hasher.hash('b')), { interval: 20 }).not.toBe(threadOf(first))
  })

  it('ends queued and later jobs without hashes once the hasher is closed', async () => {
    const fake = await createHasherWithFakeWorker()
    const jobs = ['hang', 'a'].map((path) => fake.hasher.hash(path))
    await fake[Symbol.asyncDispose]()
    const closed = { hashes: [], reason: 'the hasher is closed' }
    expect(await Promise.all(jobs)).toEqual([closed, closed])
    expect(await fake.hasher.hash('b')).toEqual(closed)
  })

  it('does not keep the process alive with its worker thread', async () => {
    await using directory = await createScratchDirectory()
    const zip = await directory.write('good.zip', await makeZip([['file', 'content']]))
    const script = `
      import { PackageHasher } from ${JSON.stringify(new URL('src/terraform/verify/h1-worker.ts', root).href)}
      const hasher = new PackageHasher()
      const wait = setInterval(() => {}, 1000)
      const { hashes } = await hasher.hash(${JSON.stringify(zip)})
      clearInterval(wait)
      console.log(hashes.length)`
    const path = await directory.write('script.mjs', Buffer.from(script))
    const { stdout, stderr } = await run(process.execPath, [path], { timeout: 20_000 })
    expect({ stdout, stderr }).toEqual({ stdout: '1\n', stderr: '' })
  })

  it('finds its worker in a build of plain JavaScript', async () => {
    await using directory = await createScratchDirectory()
    const zip = await directory.write('good.zip', await makeZip([['file', 'content']]))
    await symlink(fileURLToPath(new URL('node_modules', root)), join(directory.path, 'node_modules'))
    for (const name of [
      'terraform/verify/h1-worker',
      'base/files/zip',
      'terraform/verify/package-h1',
      'terraform/verify/package-h1-worker',
      'terraform/protocol/package-hash',
      'base/errors',
      'base/redaction',
      'base/concurrency/concurrency-limit',
      'base/concurrency/stoppable-thread',
      'base/runtime/own-code-files',
    ]) {
      const source = await readFile(new URL(`src/${name}.ts`, root), 'utf8')
      const built = stripTypeScriptTypes(source).replace(/(from '\.[^']*)\.ts'/g, "$1.js'")
      await mkdir(dirname(join(directory.path, name)), { recursive: true })
      await directory.write(`${name}.js`, Buffer.from(built))
    }
    await directory.write('package.json', Buffer.from('{ "type": "module" }'))
    const script = `
      import { PackageHasher } from './terraform/verify/h1-worker.js'
      const wait = setInterval(() => {}, 1000)
      console.log(JSON.stringify(await new PackageHasher().hash(${JSON.stringify(zip)})))
      clearInterval(wait)`
    const path = await directory.write('script.js', Buffer.from(script))
    const { stdout } = await run(process.execPath, [path], { timeout: 20_000 })
    expect(JSON.parse(stdout)).toEqual(await hashPackageZip(zip))
  })
})

/** For every thread of this process. See proc_pid_stat(5). */
async function readThreadNiceValues(): Promise<number[]> {
  const threads = await readdir('/proc/self/task')
  const stats = await Promise.all(threads.map((thread) => readFile(`/proc/self/task/${thread}/stat`, 'latin1')))
  return stats.map((stat) => Number(stat.slice(stat.lastIndexOf(')')).split(' ')[17]))
}

it.runIf(process.platform === 'linux')('only the hashing thread runs with a lowered CPU priority', async () => {
  await using directory = await createScratchDirectory()
  await using hasher = new PackageHasher()
  const path = await directory.write('good.zip', await makeZip([['file', 'content']]))
  const before = await readThreadNiceValues()
  await hasher.hash(path)
  const usual = getPriority()
  const after = await readThreadNiceValues()
  expect(after.filter((each) => each > usual).length).toBe(before.filter((each) => each > usual).length + 1)
})
