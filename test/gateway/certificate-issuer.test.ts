import { X509Certificate } from 'node:crypto'
import { expect, test } from 'vitest'
import { DAY_MS } from '../../src/base/time-units.ts'
import { GatewayCertificateIssuer } from '../../src/gateway/certificate-issuer.ts'
import type { KubernetesResource } from '../deploy/kubernetes.ts'
import { buildKubeResource, TEST_GATEWAY_SETTINGS } from './objects.ts'

async function createIssuer() {
  const issuer = new GatewayCertificateIssuer(TEST_GATEWAY_SETTINGS)
  const update = (hostname: string, data?: object, days = 0) =>
    issuer.update(
      { findSecretOrConfigMap: () => buildKubeResource('Secret', 'authority', { data }) },
      [hostname],
      new Date(Date.now() + days * DAY_MS),
    )
  const [write]: KubernetesResource[] = (await update('example.com')).writes
  const data = { 'ca.crt': btoa(write.body.stringData['ca.crt']), 'ca.key': btoa(write.body.stringData['ca.key']) }
  const certificateFor = async (hostname: string, days = 0): Promise<KubernetesResource> =>
    (await update(hostname, data, days)).certificates.get(hostname)
  return { update, certificateFor }
}

test('a generated listener certificate is reused for 30 days, and then replaced', async () => {
  const { certificateFor } = await createIssuer()
  const first = await certificateFor('*.example.com')
  expect(new X509Certificate(first.certificate).checkHost('a.example.com')).toBeDefined()
  expect(await certificateFor('*.example.com', 29)).toBe(first)
  expect((await certificateFor('*.example.com', 31)).certificate).not.toBe(first.certificate)
})

test('the gateway explains why it cannot issue a certificate: a foreign domain, or an expired CA', async () => {
  const { certificateFor } = await createIssuer()
  expect(await certificateFor('notexample.com')).toContain('is allowed to sign only for example.com')
  expect(await certificateFor('example.com', 4000)).toContain('has expired')
})

test('the gateway never overwrites a CA Secret that has invalid content', async () => {
  const { certificates, writes } = await (await createIssuer()).update('example.com', { 'ca.key': btoa('damaged') })
  expect(writes).toEqual([])
  expect(certificates.get('example.com')).toContain('is not a certificate')
})
