import { expect, onTestFinished, test, vi } from 'vitest'
import { type ConsolePageContext, readConsoleActivityOrEmpty } from '../../../src/server/ui/console/console-page.ts'

test('a page gets an empty history and a notice if reading the history hangs', async () => {
  const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(AbortSignal.abort())
  onTestFinished(() => timeout.mockRestore())
  const report = vi.fn(({ code, message }) => ({ code, error: message }))
  const context = { operations: { activity: { read: () => new Promise(() => undefined) } }, report }
  const { history, failure } = await readConsoleActivityOrEmpty(context as unknown as ConsolePageContext)
  expect(history.fetches).toEqual([])
  expect(String(failure)).toMatch(/reading the history is taking a long time/i)
})
