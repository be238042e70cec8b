import { isIP } from 'node:net'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { TrustedProxies } from '../../../../src/server/http/requests/trusted-proxies.ts'

const proxies = new TrustedProxies(['10.0.0.0/8', 'fd00::1'])

test.each([
  ['192.0.2.1', { 'x-forwarded-for': '192.0.2.7' }, '192.0.2.1'],
  ['10.0.0.1', {}, '10.0.0.1'],
  ['::ffff:10.0.0.1', { 'x-forwarded-for': '192.0.2.6,192.0.2.7:4711, 10.0.0.2' }, '192.0.2.7'],
  ['10.0.0.1', { 'x-forwarded-for': '10.0.0.3, 10.0.0.2' }, '10.0.0.3'],
  ['10.0.0.1', { 'x-forwarded-for': '192.0.2.7, unknown' }, '10.0.0.1'],
  ['fd00::1', { forwarded: 'for=192.0.2.6, proto=https;For="[2001:db8::7]:4711", for=10.0.0.2' }, '2001:db8::7'],
  ['10.0.0.1', { forwarded: 'for=192.0.2.6', 'x-forwarded-for': '192.0.2.7' }, '192.0.2.7'],
])('a request from the peer %s with the headers %j has the client address %s', (peer, headers, client) => {
  expect(proxies.getClientAddress(peer, headers)).toBe(client)
})

test('the client address is always a valid IP address, whatever the forwarding headers contain', () => {
  const text = fc.string({ unit: fc.constantFrom('for=', '"', '\\', ',', ';', '[', ']', '%', '::1', '10.0.0.2', 'x') })
  const property = fc.property(fc.constantFrom('forwarded', 'x-forwarded-for'), text, (name, value) => {
    const client = proxies.getClientAddress('10.0.0.1', { [name]: value }) ?? ''
    return isIP(client) !== 0 && !/["\\]/.test(client)
  })
  fc.assert(property, { seed: 16, numRuns: 2_000 })
})
