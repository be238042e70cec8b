import { X509Certificate } from 'node:crypto'
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { silentLog } from '../../src/base/log.ts'
import { openServerCertificateSource } from '../../src/base/tls/server-certificate-source.ts'
import { freePort } from '../fixtures/free-port.ts'
import 'reflect-metadata'
import { ExtendedKeyUsage } from '@peculiar/x509'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { startOrigin, type TestOrigin } from '../fixtures/origin/origin.ts'
import {
  type CertificateOverrides,
  type CustomTestCertificate,
  createCustomTestCa,
  rsaKeyAlgorithm,
} from './custom-certificates.ts'
import { createDoctorFixture, type DoctorConfigOverrides, type DoctorReport } from './doctor-fixture.ts'

const NAME = 'mirror.example.test'

let origin: TestOrigin
let ca: CustomTestCertificate

beforeAll(async () => {
  origin = await startOrigin()
  ca = await createCustomTestCa()
})
afterAll(() => origin[Symbol.asyncDispose]())

/** Examines a mirror with certificate files, on a machine that trusts `root`. */
async function examineFiles(
  files: { cert: string; key: string },
  root: string | undefined,
  more: DoctorConfigOverrides = {},
): Promise<DoctorReport> {
  const tls = { certFile: './tls.crt', keyFile: './tls.key' }
  await using fixture = await createDoctorFixture(origin, {
    listen: { port: await freePort(), tls },
    publicUrl: `https://${NAME}/`,
    mode: 'sealed',
    ...more,
  })
  await fixture.write('tls.crt', files.cert)
  await fixture.write('tls.key', files.key)
  const env = root === undefined ? {} : { SSL_CERT_FILE: await fixture.write('roots.pem', root) }
  return await fixture.runDoctor({ env })
}

async function examineCertificate(overrides: CertificateOverrides): Promise<DoctorReport> {
  const { pem, keyPem } = await ca.issue(overrides)
  return examineFiles({ cert: pem, key: keyPem }, ca.pem)
}

describe("doctor's check of certificate files", () => {
  test('accepts a valid certificate', async () => {
    const findings = await examineCertificate({})
    expect(findings.linesStartingWith('ok certificate')).not.toBe('')
  })

  test('accepts a certificate without the public name if the mirror is behind a TLS proxy', async () => {
    const { pem, keyPem } = await ca.issue({ names: ['mirror.ci.svc'] })
    const listen = {
      port: await freePort(),
      tls: { certFile: './tls.crt', keyFile: './tls.key' },
      behindTlsProxy: true,
    }
    expect(
      (await examineFiles({ cert: pem, key: keyPem }, ca.pem, { listen })).linesStartingWith('ok certificate'),
    ).not.toBe('')
  })

  test('accepts a wildcard certificate', async () => {
    expect((await examineCertificate({ names: ['*.example.test'] })).linesStartingWith('ok certificate')).not.toBe('')
  })

  const cases: readonly [string, CertificateOverrides, RegExp][] = [
    [
      'without subject alternative names',
      { names: [] },
      /problem certificate: .*no subject alternative names; Go does not look at its common name \(mirror\.example\.test\).*Reissue it/,
    ],
    [
      'for another name',
      { names: ['other.example.test'] },
      /problem certificate: .*for other\.example\.test, and clients use mirror\.example\.test.*with these names/,
    ],
    [
      'whose wildcard would have to match two labels',
      { names: ['*.test'] },
      /problem certificate: .*for \*\.test, and clients use/,
    ],
    ['that has expired', { days: { from: -90, to: -1 } }, /problem certificate: .* expired on .*Renew it/],
    [
      'that is not valid yet',
      { days: { from: 1, to: 90 } },
      /problem certificate: .*not valid before.*Check the clock/,
    ],
    ['that expires soon', { days: { from: -1, to: 5 } }, /warning certificate: .* expires in [45] days/],
    [
      'that is only for client authentication',
      { usage: ExtendedKeyUsage.clientAuth },
      /problem certificate: .*may not be used for servers.*serverAuth/,
    ],
    ['with an RSA key of 1024 bits', { key: rsaKeyAlgorithm(1024) }, /warning certificate: .*only 1024 bits.*2048/],
    ['with an RSA key of 768 bits', { key: rsaKeyAlgorithm(768) }, /problem certificate: .*768 bits, which Go rejects/],
  ]
  test.each(cases)('reports a certificate %s', async (_, overrides, expected) => {
    expect((await examineCertificate(overrides)).warningsAndProblems.join('\n')).toMatch(expected)
  })

  test('reports a certificate that is signed with SHA-1', async () => {
    const old = await createCustomTestCa(rsaKeyAlgorithm(2048, 'SHA-1'))
    const { pem, keyPem } = await old.issue({})
    const findings = await examineFiles({ cert: pem, key: keyPem }, old.pem)
    expect(findings.linesStartingWith('problem certificate')).toMatch(
      /signed with .*sha1.*, which Go rejects.*SHA-256/i,
    )
  })

  test('reports a chain that lacks its intermediate CA', async () => {
    const intermediate = await ca.issue({ isAuthority: true, names: [] })
    const { pem, keyPem } = await intermediate.issue({})
    const alone = await examineFiles({ cert: pem, key: keyPem }, ca.pem)
    expect(alone.linesStartingWith('problem certificate')).toMatch(
      /chain is not complete: CN=Odd authority.*append its certificate/,
    )
    const whole = await examineFiles({ cert: pem + intermediate.pem, key: keyPem }, ca.pem)
    expect(whole.linesStartingWith('ok certificate')).not.toBe('')
  })

  test('follows a long chain to its end', async () => {
    let [issuer, chain] = [ca, ca.pem]
    for (let depth = 0; depth < 9; depth++) {
      issuer = await issuer.issue({ isAuthority: true, names: [] })
      chain = issuer.pem + chain
    }
    const { pem, keyPem } = await issuer.issue({})
    const findings = await examineFiles({ cert: pem + chain, key: keyPem }, undefined)
    expect(findings.linesStartingWith('warning certificate')).toContain('is not trusted')
  })

  test('warns about a certificate from a CA that clients do not trust', async () => {
    const { pem, keyPem } = await ca.issue({})
    const findings = await examineFiles({ cert: pem + ca.pem, key: keyPem }, undefined)
    expect(findings.linesStartingWith('warning certificate')).toMatch(
      /CN=Odd authority.* is not trusted.*Give that CA to every client/,
    )
  })

  test('reports a private key that does not match the certificate', async () => {
    const [{ pem }, { keyPem }] = [await ca.issue({}), await ca.issue({})]
    const findings = await examineFiles({ cert: pem, key: keyPem }, ca.pem)
    expect(findings.linesStartingWith('problem certificate')).toMatch(
      /tls\.key does not belong to the first certificate.*Correct the file/,
    )
  })

  test('reports a clientCaFile that cannot be read', async () => {
    const { pem, keyPem } = await ca.issue({})
    const tls = { certFile: './tls.crt', keyFile: './tls.key', clientCaFile: './none.pem' }
    const findings = await examineFiles({ cert: pem, key: keyPem }, ca.pem, {
      listen: { port: await freePort(), tls },
    })
    expect(findings.linesStartingWith('problem certificate')).toMatch(/none\.pem cannot be read \(ENOENT\)/)
  })
})

describe("doctor's check of the generated certificate", () => {
  const sealed = { mode: 'sealed' }

  test('reports that the certificate lacks the host name that clients use', async () => {
    await using fixture = await createDoctorFixture(origin, sealed)
    const findings = await fixture.runDoctor({ baseUrl: new URL('https://mirror.corp.example/') })
    expect(findings.linesStartingWith('problem certificate')).toMatch(
      /clients use mirror\.corp\.example.*names: \[mirror\.corp\.example\]/,
    )
  })

  test("warns that the CA's name constraints exclude a newly configured name", async () => {
    const { createCertificateAuthority } = await import('../../src/base/tls/certificate-authority.ts')
    const { issueServerCertificate } = await import('../../src/base/tls/server-certificate.ts')
    const names = ['localhost', '127.0.0.1', '::1']
    const made = await createCertificateAuthority(names, new Date())
    const pair = await issueServerCertificate(made.authority, names, new Date())
    await using fixture = await createDoctorFixture(origin, { ...sealed, publicUrl: 'https://mirror.corp.example/' })
    await fixture.write('data/state/tls/ca.pem', made.authority.certificate.toString(), 0o644)
    await fixture.write('data/state/tls/server.pem', pair.certificate, 0o644)
    const findings = await fixture.runDoctor()
    expect(findings.linesStartingWith('warning certificate')).toMatch(
      /is not allowed to sign for mirror\.corp\.example: the next start reissues its certificate.*ca\.pem/,
    )
  })

  test('advises a restart for a certificate that is not valid yet, and accepts a name added later', async () => {
    await using fixture = await createDoctorFixture(origin, { ...sealed, publicUrl: 'https://localhost/' })
    const dataDir = join(fixture.directory, 'data')
    const start = async (names: string[], now = new Date()) => {
      const place = { dataDir, stateDir: join(dataDir, 'state'), listenHost: '::', log: silentLog(), now: () => now }
      await using _ = await openServerCertificateSource({ ...place, tls: { auto: true, names } })
    }
    const set = ['listen.tls={ auto: true, names: [new.test] }']
    await start([], new Date(Date.now() + 30 * 86_400_000))
    expect((await fixture.runDoctor()).linesStartingWith('problem certificate')).toMatch(
      /not valid before.*Then restart the mirror/,
    )
    await start(['new.test'])
    expect((await fixture.runDoctor({ set })).linesStartingWith('ok certificate')).toContain('clients accept')
  })

  test.each([
    ['server.pem', /server\.pem is missing or not a certificate.*Restart the mirror/, true],
    ['ca.pem', /ca\.pem is missing or not a certificate.*Restart the mirror/, true],
    ['ca-key.pem', /ca-key\.pem: the private certificate authority cannot be used.*do not restart it/, false],
  ])('advises a restart for a damaged %s only if a start repairs it', async (file, finding, isRepaired) => {
    await using fixture = await createDoctorFixture(origin, sealed)
    const [dataDir, stateDir] = [join(fixture.directory, 'data'), join(fixture.directory, 'data/state')]
    async function start(): Promise<boolean> {
      const place = { dataDir, stateDir, listenHost: '127.0.0.1', log: silentLog() }
      await using source = await openServerCertificateSource({ ...place, tls: 'auto' }).catch(() => undefined)
      return source !== undefined
    }
    await start()
    await fixture.write(`data/state/tls/${file}`, 'damaged')
    const damaged = await fixture.runDoctor()
    expect(damaged.linesStartingWith(isRepaired ? 'problem certificate' : 'warning certificate')).toMatch(finding)
    expect(await start()).toBe(isRepaired)
    expect((await fixture.runDoctor()).linesStartingWith('problem certificate')).toBe('')
  })

  /** Changes one bit of the signature, so that the certificate still parses. */
  function alter(pem: string): string {
    const { raw } = new X509Certificate(pem)
    return `${new X509Certificate(raw.map((byte, index) => (index === raw.length - 1 ? byte ^ 1 : byte)))}`
  }

  async function startOnce(directory: string): Promise<void> {
    const [dataDir, stateDir] = [join(directory, 'data'), join(directory, 'data/state')]
    const place = { dataDir, stateDir, listenHost: '127.0.0.1', log: silentLog() }
    await using _ = await openServerCertificateSource({ ...place, tls: 'auto' })
  }

  test.each([
    { file: 'state/tls/ca.pem', damage: 'altered', change: alter },
    { file: 'state/tls/ca.pem', damage: 'from another CA', change: () => ca.pem },
    { file: 'trust/ca.pem', damage: 'altered', change: alter },
    { file: 'trust/ca.pem', damage: 'no certificate', change: () => 'damaged' },
  ])('names $file if it is $damage, with a remedy that works', async ({ file, change }) => {
    await using fixture = await createDoctorFixture(origin, sealed)
    const path = join(fixture.directory, 'data', file)
    await startOnce(fixture.directory)
    await fixture.write(`data/${file}`, change(await readFile(path, 'utf8')), 0o644)
    const findings = (await fixture.runDoctor()).warningsAndProblems.filter((line) => line.includes(' certificate:'))
    expect(findings).toEqual([expect.stringContaining(`${path} is not the certificate of the mirror's CA`)])
    if (findings[0]?.includes('Move it away')) await rm(path)
    await startOnce(fixture.directory)
    expect((await fixture.runDoctor()).linesStartingWith('ok certificate')).toContain('clients accept')
  })

  test("advises no restart before the CA's key is repaired", async () => {
    await using fixture = await createDoctorFixture(origin, sealed)
    await startOnce(fixture.directory)
    await fixture.write('data/state/tls/ca-key.pem', 'damaged')
    await rm(join(fixture.directory, 'data/state/tls/server.pem'))
    expect((await fixture.runDoctor()).linesStartingWith('problem certificate')).toMatch(
      /server\.pem is missing.*Repair ca-key\.pem first\. Restart/,
    )
  })

  test('warns of a damaged CA key even if ca.pem is missing', async () => {
    await using fixture = await createDoctorFixture(origin, sealed)
    await fixture.write('data/state/tls/ca-key.pem', 'damaged')
    const findings = await fixture.runDoctor()
    expect(findings.linesStartingWith('warning certificate')).toContain('certificate authority cannot be used')
    expect(findings.linesStartingWith('ok certificate')).toBe('')
  })

  test("reports a certificate with a name outside its CA's name constraints", async () => {
    const { createCertificateAuthority } = await import('../../src/base/tls/certificate-authority.ts')
    const { issueServerCertificate } = await import('../../src/base/tls/server-certificate.ts')
    const names = ['localhost', '127.0.0.1', '::1']
    const made = await createCertificateAuthority(names, new Date())
    const pair = await issueServerCertificate(made.authority, [...names, 'evil.example'], new Date())
    await using fixture = await createDoctorFixture(origin, sealed)
    await fixture.write('data/state/tls/ca.pem', made.authority.certificate.toString(), 0o644)
    await fixture.write('data/state/tls/server.pem', pair.certificate, 0o644)
    expect((await fixture.runDoctor()).linesStartingWith('problem certificate')).toMatch(
      /is not allowed to sign for evil\.example \(its name constraints\)/,
    )
  })

  test('warns if TLS is off and no TLS proxy address is configured', async () => {
    await using fixture = await createDoctorFixture(origin, {
      ...sealed,
      listen: { port: await freePort(), tls: 'off' },
    })
    expect((await fixture.runDoctor()).linesStartingWith('warning certificate')).toMatch(
      /listen\.tls is off, and clients reject.*TLS proxy/,
    )
  })
})
