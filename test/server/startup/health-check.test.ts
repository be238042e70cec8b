import { syncBuiltinESMExports } from 'node:module'
import { HttpResponse, http } from 'msw'
import { setupServer } from 'msw/node'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { findLocalHealthzProblem } from '../../../src/server/startup/health-check.ts'

/** Nothing real listens there. */
const HEALTH = 'http://127.0.0.1:1/healthz'
const mirror = setupServer()

beforeAll(() => {
  mirror.listen({ onUnhandledFrame: 'error' })
  // Otherwise `import { request } from 'node:http'` is not mocked.
  syncBuiltinESMExports()
})
afterEach(() => mirror.resetHandlers())
afterAll(() => {
  mirror.close()
  syncBuiltinESMExports()
})

async function check(): Promise<string | undefined> {
  return findLocalHealthzProblem(
    await loadConfig({ set: ['listen.tls=off', 'listen.host=0.0.0.0', 'listen.port=1'], cwd: '/', env: {} }),
  )
}

test('the health check reaches a mirror that listens on 0.0.0.0 through loopback', async () => {
  mirror.use(http.get(HEALTH, () => HttpResponse.text('ok')))
  expect(await check()).toBeUndefined()
})

test('the health check reports an error status or a failed connection, with the port', async () => {
  mirror.use(http.get(HEALTH, () => new HttpResponse(null, { status: 503 })))
  expect(await check()).toBe('127.0.0.1 port 1 returned status 503')
  mirror.use(http.get(HEALTH, () => HttpResponse.error()))
  expect(await check()).toMatch(/^127\.0\.0\.1 port 1 does not respond/)
})

test.each([
  ['dataDir=/absent', '/absent/state/tls/ca.pem'],
  ['listen.tls={ certFile: /absent.crt, keyFile: /absent.key }', '/absent.crt'],
])('with %s, the health check names the missing certificate instead of the port', async (setting, file) => {
  const config = await loadConfig({ set: [setting], cwd: '/', env: {} })
  expect(await findLocalHealthzProblem(config)).toBe(`the certificate ${file} cannot be read (ENOENT)`)
})
