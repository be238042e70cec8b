import { expect, onTestFinished, test, vi } from 'vitest'
import type { TaskOutcome } from '../../../../src/base/limited-process/messages.ts'
import { ModuleReader } from '../../../../src/server/mirror/modules/module-reader.ts'
import { createRecordingLog } from '../parts-fixture.ts'

function createReader(outcome: () => Promise<TaskOutcome>) {
  const { log, lines } = createRecordingLog()
  const run = vi.fn(outcome)
  return { run, lines, reader: new ModuleReader({ process: { run }, log }) }
}

test('files that exceeded a limit are logged once, and refused without another attempt until they change', async () => {
  const { reader, run, lines } = createReader(async () => ({ kind: 'exceeded', limit: 'cpu' }))
  const results = await Promise.all([reader.renderReadme('a', 'text'), reader.renderReadme('b', 'text')])
  const refusal = { problem: 'reading it takes more than 5 seconds of CPU time', isLasting: true }
  expect(results).toEqual([refusal, refusal])
  expect(lines).toMatchObject([{ module: 'a', part: 'readme', limit: 'cpu' }])
  await reader.renderReadme('a', 'next')
  await reader.readInterface('a', new Map([['README.md', 'text']]))
  expect(run).toHaveBeenCalledTimes(3)
})

test('a failure of the process is not held against a module', async () => {
  const { reader, run } = createReader(async () => ({ kind: 'done', value: 'html' }))
  run.mockResolvedValueOnce({ kind: 'failed', reason: 'has ended (SIGKILL)' })
  expect(await reader.renderReadme('a', 'text')).toMatchObject({ isLasting: false })
  expect(await reader.renderReadme('a', 'text')).toEqual({ value: 'html' })
})

test('behind a costly module, others wait a limited time, and a refused one does not wait', async () => {
  const { reader, run } = createReader(() => new Promise(() => undefined))
  run.mockResolvedValueOnce({ kind: 'exceeded', limit: 'memory' })
  await reader.renderReadme('refused', 'refused')
  vi.useFakeTimers({ toFake: ['setTimeout'] })
  onTestFinished(() => void vi.useRealTimers())
  void reader.renderReadme('costly', 'costly')
  while (run.mock.calls.length < 2) await new Promise(setImmediate)
  expect(await reader.renderReadme('refused', 'refused')).toMatchObject({ isLasting: true })
  let hasEnded = false
  const waiting = reader.renderReadme('ordinary', 'ordinary').finally(() => (hasEnded = true))
  while (!hasEnded) {
    await new Promise(setImmediate)
    vi.advanceTimersByTime(10_000)
  }
  expect(await waiting).toEqual({ problem: expect.stringContaining('busy'), isLasting: false })
})
