import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { MIRROR_PROCESS_ENV } from '../fixtures/mirror-fixture.ts'
import { StubAdminServer } from './stub-admin-server.ts'

const SOURCE = fileURLToPath(new URL('../../src/main.ts', import.meta.url))

test('"list" loads no server code, and --help loads no command code', async () => {
  await using api = await StubAdminServer.start()
  const watch =
    'import { registerHooks } from "node:module"; registerHooks({ load: (url, context, next) => { console.error(url); return next(url, context) } })'
  const loads = async (...args: string[]) => {
    const hook = `data:text/javascript,${encodeURIComponent(watch)}`
    const run = promisify(execFile)(process.execPath, ['--import', hook, SOURCE, ...args], { env: MIRROR_PROCESS_ENV })
    const { stderr } = await run.catch((error: { stderr: string }) => error)
    const sources = new URL('../../src/', import.meta.url).href
    return stderr.split('\n').flatMap((url) => (url.startsWith(sources) ? url.slice(sources.length) : []))
  }
  expect(await loads('--help')).not.toEqual(
    expect.arrayContaining([expect.stringMatching(/^(admin-api|operator\/(api|job|commands\/list))/)]),
  )
  const list = await loads('list', ...api.options)
  expect(list).toEqual(expect.arrayContaining(['operator/commands/list.ts', 'operator/api/client.ts']))
  expect(list.filter((file) => /^(server|base\/(tls|log)|operator\/(commands\/)?warm)/.test(file))).toEqual([])
})
