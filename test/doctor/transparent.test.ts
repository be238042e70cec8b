import { once } from 'node:events'
import { createServer } from 'node:net'
import { expect, test } from 'vitest'
import { freePort } from '../fixtures/free-port.ts'
import { startOrigin } from '../fixtures/origin/origin.ts'
import { createCustomTestCa } from './custom-certificates.ts'
import { createDoctorFixture } from './doctor-fixture.ts'

const SETTINGS = { origins: { localhost: {} }, defaultOrigin: 'localhost', mode: 'sealed' }

/** `localhost` is the only name that resolves without a query that leaves the machine. */
async function diagnose(listen: { host: string; port: number }, isOffline = false): Promise<string[]> {
  await using origin = await startOrigin()
  await using fixture = await createDoctorFixture(origin, { ...SETTINGS, transparent: { hosts: 'localhost', listen } })
  return (await fixture.runDoctor({ isOffline, providers: [] })).lines.filter((line) => line.includes(' real names: '))
}

test.each(['localhost', '::'])('doctor accepts a real name that resolves to the listener on %s', async (host) => {
  expect(await diagnose({ host, port: await freePort() })).toContain('ok real names: localhost resolves to this mirror')
})

test('doctor warns about a real name that resolves elsewhere, and does not connect there', async () => {
  const port = await freePort()
  let connections = 0
  await using elsewhere = createServer((socket) => socket.destroy(void connections++)).listen(port, '127.0.0.1')
  await once(elsewhere, 'listening')
  expect((await diagnose({ host: '127.0.0.2', port })).join('\n')).toMatch(
    /^warning real names: localhost resolves to .*127\.0\.0\.1.*, where this mirror does not listen/m,
  )
  expect(connections).toBe(0)
})

test('doctor --offline resolves no real name, but still finds a port that is taken', async () => {
  const port = await freePort()
  await using taken = createServer().listen(port, '127.0.0.2')
  await once(taken, 'listening')
  expect(await diagnose({ host: '127.0.0.2', port }, true)).toEqual([
    expect.stringMatching(/^problem .* set transparent.listen.host/),
    'skipped real names: the names are not resolved (--offline)',
  ])
})

test.each([
  ['warns about an expired', -1, [/^warning real names: .*names\.pem: .* expired on .* Renew it/]],
  ['warns about an expiring', 5, [/^warning real names: .*names\.pem: .* expires in 4 days/]],
  ['accepts a current', 90, []],
])('doctor %s certificate for real names, and does not fail', async (_, daysLeft, warnings) => {
  await using origin = await startOrigin()
  const listen = { port: await freePort(), tls: { certFile: 'names.pem', keyFile: 'names.key' } }
  await using fixture = await createDoctorFixture(origin, { ...SETTINGS, transparent: { hosts: 'localhost', listen } })
  const ca = await createCustomTestCa()
  const { pem, keyPem } = await ca.issue({ names: ['localhost'], days: { from: -90, to: daysLeft } })
  await fixture.write('names.pem', pem)
  await fixture.write('names.key', keyPem)
  const report = await fixture.runDoctor({ isOffline: true, providers: [] })
  expect(report.warningsAndProblems).toEqual(warnings.map((warning) => expect.stringMatching(warning)))
})
