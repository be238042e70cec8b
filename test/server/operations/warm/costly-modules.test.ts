import { expect, it } from 'vitest'
import { createWarmFixture, runWarmJob } from './warm-fixture.ts'

const HOST = 'registry.example.test'

const calls = (count: number, source: string) =>
  Array.from({ length: count }, (_, n) => `module "m${n}" {\n  source = "${source}"\n}\n`).join('')

it('a fetched module that is too costly to read ends the walk of its root, and other roots are still warmed', async () => {
  const fixture = createWarmFixture()
  const publish = (name: string, text: string) =>
    fixture.modulesUpstream.publish(`acme/${name}/aws`, '1.0.0', { 'main.tf': text })
  // Each call alone fits, so only a budget that spans the fetched modules ends this.
  publish('costly', `module "${'a'.repeat(900_000)}" {\n  source = "${HOST}/acme/leaf/aws"\n}\n`)
  publish('leaf', '')
  publish('plain', '')
  publish('late', '')
  const configuration = {
    'costly/main.tf': `${calls(200, `${HOST}/acme/costly/aws`)}module "z" {\n  source = "${HOST}/acme/late/aws"\n}\n`,
    'plain/main.tf': calls(1, `${HOST}/acme/plain/aws`),
  }
  const { job, outcomes } = await runWarmJob(fixture, { configuration, configurationRoots: ['costly', 'plain'] })
  expect(job.coverage?.notCovered).toMatchObject([
    { file: `${HOST}/acme/costly/aws 1.0.0 //main.tf`, reason: expect.stringContaining('reading stopped here') },
  ])
  expect(outcomes[`${HOST}/acme/plain/aws 1.0.0`]).toBe('done')
  expect(outcomes).not.toHaveProperty([`${HOST}/acme/late/aws 1.0.0`])
})
