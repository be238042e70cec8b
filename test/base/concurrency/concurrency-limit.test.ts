import { expect, test } from 'vitest'
import { ConcurrencyLimit } from '../../../src/base/concurrency/concurrency-limit.ts'

const isJob = (name: string) => name.startsWith('job')

/** Queues the actions behind a running one. Returns the order in which they start. */
async function listStarts(names: string, isBackground: (name: string, started: string[]) => boolean = isJob) {
  const limit = new ConcurrencyLimit(1)
  const started: string[] = []
  const queue = (name: string) =>
    limit.run(
      async () => started.push(name),
      () => isBackground(name, started),
    )
  await Promise.all([limit.run(async () => undefined), ...names.split(' ').map(queue)])
  return started.join(' ')
}

test('actions of one kind start in the order of the calls', async () => {
  expect(await listStarts('a b c')).toBe('a b c')
  expect(await listStarts('job1 job2 job3')).toBe('job1 job2 job3')
})

test('foreground actions overtake background actions, but not each other', async () => {
  expect(await listStarts('job1 job2 a job3 b')).toBe('a b job1 job2 job3')
})

test('an action is in the foreground by default', async () => {
  const limit = new ConcurrencyLimit(1)
  const started: string[] = []
  const action = (name: string) => async () => started.push(name)
  await Promise.all([limit.run(action('first')), limit.run(action('job'), () => true), limit.run(action('later'))])
  expect(started).toEqual(['first', 'later', 'job'])
})

test('a background action starts after every three actions that overtake it', async () => {
  expect(await listStarts('job1 job2 a b c d e f g')).toBe('a b c job1 d e f job2 g')
})

test('an action that overtakes nothing does not count toward those three', async () => {
  expect(await listStarts('a b job1 c d e f')).toBe('a b c d e job1 f')
})

test('an action that leaves the background while it waits goes before the other background actions', async () => {
  const isBackground = (name: string, started: string[]) => name !== 'job4' || !started.includes('job1')
  expect(await listStarts('job1 job2 job3 job4', isBackground)).toBe('job1 job4 job2 job3')
})
