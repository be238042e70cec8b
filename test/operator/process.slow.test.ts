import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { CachedPackagePage } from '../../src/admin-api/inventory.ts'
import { Job, JobWithItems } from '../../src/admin-api/jobs.ts'
import { WarmStartedResponse } from '../../src/admin-api/warm.ts'
import { MIRROR_PROCESS_ENV } from '../fixtures/mirror-fixture.ts'
import { PROGRAM, QUOTED_PROGRAM } from '../programs.ts'
import { repetitions } from '../repetitions.ts'
import { SAMPLE_TAR, sampleFinishedJob, samplePackage, sampleRunningJob } from './samples.ts'
import { StubAdminServer } from './stub-admin-server.ts'

const [NODE, MAIN = ''] = PROGRAM

let api: StubAdminServer

beforeAll(async () => {
  api = await StubAdminServer.start()
  // A list without an end.
  api.route('GET packages', ({ query }) => ({
    body: CachedPackagePage.parse({
      items: Array.from({ length: 500 }, () => samplePackage()),
      next: String(Number(query.cursor ?? 0) + 1),
    }),
  }))
})
afterAll(() => api[Symbol.asyncDispose]())

/** Runs a shell line in which `terramirror` is the program, and `$options` point it at the stub server. */
async function shell(line: string): Promise<{ code: number; stdout: string; stderr: string }> {
  const env = { ...MIRROR_PROCESS_ENV, options: api.options.join(' ') }
  const child = spawn('sh', ['-c', `terramirror() { ${QUOTED_PROGRAM} "$@"; }; ${line}`], {
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  return { code: Number(code), stdout, stderr }
}

test.each(['list', 'config'])('"%s" says in one line that the current directory was deleted', async (name) => {
  const { code, stderr } = await shell(`cd "$(mktemp -d)" && rmdir "$PWD" && terramirror ${name}`)
  expect([code, stderr]).toEqual([
    1,
    expect.stringMatching(/^terramirror: the current directory no longer exists.*\n$/),
  ])
})

describe('standard output', () => {
  test.each(['', '--json'])('"list --all %s | head" exits with 0 when the pipe closes early', async (json) => {
    const file = join(api.directory, 'code')
    const { stdout, stderr } = await shell(`(terramirror list --all ${json} $options; echo $? > ${file}) | head -n 2`)
    expect(stdout.split('\n')).toHaveLength(3)
    expect([stderr, await readFile(file, 'utf8')]).toEqual(['', '0\n'])
  })

  test('a command fails if it cannot write to standard output', async () => {
    const { code, stderr } = await shell('terramirror list $options > /dev/full')
    expect([code, stderr]).toEqual([1, expect.stringContaining('cannot write the output (ENOSPC)')])
  })

  test('"export /dev/stdout" writes only the tar to standard output', async () => {
    api.route('GET export', () => ({ body: SAMPLE_TAR, headers: { 'terramirror-items': '1' } }))
    expect((await shell('terramirror export /dev/stdout --quiet $options | cat')).stdout).toBe(SAMPLE_TAR.toString())
  })

  test('export to standard output fails if the tar is cut off', async () => {
    api.route('GET export', () => ({ body: SAMPLE_TAR.subarray(0, -1_024) }))
    const { code, stderr } = await shell('terramirror export - --quiet $options > /dev/null')
    expect([code, stderr]).toEqual([1, expect.stringContaining('is incomplete')])
  })

  test('export prints a one-line error if it cannot write to standard output', async () => {
    api.route('GET export', () => ({ body: SAMPLE_TAR }))
    const { code, stderr } = await shell('terramirror export - --quiet $options > /dev/full')
    expect([code, stderr]).toEqual([1, expect.stringMatching(/^terramirror: cannot write to standard output: .*\n$/)])
  })
})

describe('the exit code', () => {
  test.each<[string, number]>([
    ['list $options > /dev/null', 0],
    ['list --server https://localhost:1/ --token x', 1],
    ['list --no-such-option', 2],
    ['list --server ftp://x/', 2],
    ['warm', 2],
    ['purge hashicorp/aws $options', 2],
    ['lst', 2],
    ...repetitions<[string, number]>(['list --limit 0', 2], ['jobs show', 2]),
  ])('"terramirror %s" exits with %d, without a stack trace', async (line, expected) => {
    const { code, stderr } = await shell(`terramirror ${line}`)
    expect(code, stderr).toBe(expected)
    expect(stderr).not.toMatch(/^ +at /m)
  })
})

test('SIGTERM cancels the running job, and reports that without escape sequences', async () => {
  let isCancelled = false
  api.respondWith('POST warm', WarmStartedResponse, sampleRunningJob(), 202)
  api.route('GET jobs/job-1/events', async function* () {
    while (!isCancelled) {
      yield { event: 'job' as const, data: sampleRunningJob() }
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
    yield { event: 'job' as const, data: sampleFinishedJob({ done: 1 }, { state: 'cancelled' }) }
  })
  api.respondWith('GET jobs/job-1', JobWithItems, { ...sampleFinishedJob({}), items: [], next: null })
  api.route('DELETE jobs/job-1', () => {
    isCancelled = true
    return { body: Job.parse(sampleRunningJob()) }
  })
  const child = spawn(NODE, [MAIN, 'warm', 'hashicorp/aws', ...api.options], { env: MIRROR_PROCESS_ENV })
  const output = Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  await expect.poll(() => api.requests.some(({ path }) => path === 'jobs/job-1/events')).toBe(true)
  child.kill('SIGTERM')
  const [stdout, stderr, [code]] = await output
  expect([code, stdout]).toEqual([130, expect.stringContaining('warm cancelled')])
  expect(stderr).toContain('terramirror: cancelling job job-1')
  expect(stderr).not.toContain('\u001b')
})
