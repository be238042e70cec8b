import { setImmediate } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { ParsedHclMemoryBudget } from '../../../../src/server/operations/warm/syntax-budget.ts'
import { createInMemorySourceFileSystem, SourceTree } from '../../../../src/terraform/hcl/source-tree.ts'
import { buildWarmJobRequest } from './warm-fixture.ts'

const LARGE = buildWarmJobRequest({ configuration: { 'a.tf': ' '.repeat(3_000_000) } })
const { signal } = new AbortController()

/** Starts work that lasts until `end` is called. */
function start(budget: ParsedHclMemoryBudget, wanted = LARGE) {
  const { promise, resolve: end } = Promise.withResolvers<void>()
  const state: { onParsed?: () => void } = {}
  const done = budget.run(wanted, signal, async (onParsed) => {
    state.onParsed = onParsed
    await promise
  })
  return { state, end, done }
}

it('a large warm request waits until another ends or shrinks, but a small one does not wait', async () => {
  const budget = new ParsedHclMemoryBudget()
  const all = [start(budget), start(budget), start(budget), start(budget, buildWarmJobRequest({}))]
  const listStarted = () => setImmediate().then(() => all.map(({ state }) => state.onParsed !== undefined))
  expect(await listStarted()).toEqual([true, false, false, true])
  all[0]?.end()
  expect(await listStarted()).toEqual([true, true, false, true])
  all[1]?.state.onParsed?.()
  expect(await listStarted()).toEqual([true, true, true, true])
  for (const { end } of all) end()
})

it('modules opened by a small warm request count against the memory budget', async () => {
  const budget = new ParsedHclMemoryBudget()
  const open = () =>
    budget.run(buildWarmJobRequest({}), signal, async () => {
      await setImmediate()
      const tree = new SourceTree(createInMemorySourceFileSystem(new Map([['a.tf', '']])))
      tree.parseOnce('large', 'a.tf', {}, () => Array(600_000).fill({}))
    })
  const large = start(budget)
  await expect(open()).rejects.toMatchObject({ code: 'OVERLOADED' })
  large.end()
  await large.done
  await open()
})
