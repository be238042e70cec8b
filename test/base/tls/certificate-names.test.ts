import { expect, test } from 'vitest'
import {
  buildCaNameConstraints,
  isNamePermittedByCa,
  listRequiredCertificateNames,
  parseHostnameForCertificate,
} from '../../../src/base/tls/certificate-names.ts'

test('certificate names are normalized and deduplicated', () => {
  const sources = { listenHost: 'LOCALHOST', publicUrl: 'https://[2001:DB8:0::1]:8443/', names: ['A.Example.', '::1'] }
  expect(listRequiredCertificateNames(sources)).toEqual(['localhost', '127.0.0.1', '::1', '2001:db8::1', 'a.example'])
})

test('a wildcard listen address is not added to the certificate', () => {
  for (const listenHost of ['0.0.0.0', '::', '0:0:0:0:0:0:0:0', '[::]']) {
    expect(listRequiredCertificateNames({ listenHost, names: [] })).toEqual(['localhost', '127.0.0.1', '::1'])
  }
  expect(listRequiredCertificateNames({ listenHost: 'fe80::1%eth0', names: [] })).toContain('fe80::1')
})

test('the machine name is used in the certificate only if it is a valid DNS name', () => {
  expect(parseHostnameForCertificate('Host-1.example')).toBe('host-1.example')
  for (const text of ['', 'a b', '10.0.0.1', '123', '-a', 'a..b', 'ü', 'a_b', `${'a'.repeat(64)}`]) {
    expect(parseHostnameForCertificate(text), text).toBeUndefined()
  }
})

test('name constraints permit only the given names and their subdomains', () => {
  const permitted = buildCaNameConstraints(['a.example', '*.pods.svc', '10.0.0.1', '::1'])
  for (const name of ['a.example', 'x.a.example', '*.pods.svc', 'y.pods.svc', '10.0.0.1', '::1']) {
    expect(isNamePermittedByCa(name, permitted), name).toBe(true)
  }
  for (const name of ['b.example', 'xa.example', 'example', '10.0.0.2', '::2', '::ffff:10.0.0.1']) {
    expect(isNamePermittedByCa(name, permitted), name).toBe(false)
  }
})
