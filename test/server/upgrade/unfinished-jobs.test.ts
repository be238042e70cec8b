import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { startMirror } from '../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../fixtures/mirror-workspace.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { expectAdminSuccess, publishWidgetProvider, waitForFinishedJob } from '../fleet/fleet-client.ts'
import { WIDGET_PROVIDER } from '../fleet/fleet-fixture.ts'

/** The journals that release 2.0.0 (112f074c) left when it was killed. Each job warms version 2.0.0 of the widget. */
const RECORDINGS = join(import.meta.dirname, 'unfinished-jobs')
const PINNED = `${REGISTRY_HOST}/${WIDGET_PROVIDER} 1.0.0`

/** Starts a mirror that has the journal and the pin set `infra`, and reports on both once the job has ended. */
async function resume(recording: string) {
  await using origin = await startOrigin()
  await publishWidgetProvider(origin, '2.0.0')
  await using mirror = await startMirror({ origin })
  await expectAdminSuccess(mirror, 'PUT /pins/infra', { items: [PINNED] })
  await mirror.stop()
  const journal = await readFile(join(RECORDINGS, `${recording}.ndjson`), 'utf8')
  const { id } = JSON.parse(journal.slice(0, journal.indexOf('\n'))).job
  await writeFile(join(mirror.dataDir, `state/journals/jobs-${id}.ndjson`), journal)
  await mirror.start()
  return {
    job: await waitForFinishedJob(mirror, id),
    set: await expectAdminSuccess(mirror, 'GET /pins/infra'),
    audit: (await expectAdminSuccess(mirror, 'GET /audit?action=warmEnded')).items,
  }
}

describe('an unfinished job of 2.0.0', () => {
  test.each([
    ['that names a provider', 'named'],
    ['from a command that sent no unneeded value', 'command'],
  ])('%s resumes', async (_, recording) => {
    const { job } = await resume(recording)
    expect(job).toMatchObject({ succeeded: true, outcomes: { done: 1 } })
  })

  test.each([
    ['a file', 'withheld-file'],
    ['a variable', 'withheld-variable'],
  ])('that was stored without %s fails, and its pin set becomes incomplete', async (_, recording) => {
    const { job, set, audit } = await resume(recording)
    expect(job).toMatchObject({ state: 'failed', reason: expect.stringMatching(/left out .*; run the job again/) })
    expect(set).toMatchObject({ items: [PINNED], incomplete: `job ${job.id} did not finish` })
    expect(audit).toMatchObject([{ job: job.id, result: 'failed', code: 'JOB_REQUEST_LOST' }])
  })
})
