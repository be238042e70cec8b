import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createLog } from '../../src/base/log.ts'
import { loadConfig } from '../../src/config/load.ts'
import { startServer } from '../../src/server/startup/server.ts'
import { freePort } from '../fixtures/free-port.ts'
import { fetchFullResponse } from '../gateway/http.ts'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart } from './helm.ts'
import {
  fleetValues,
  realNamesParentValues,
  realNamesSeedValues,
  realNamesSubnetValues,
  sidecarValues,
  transparent,
} from './helm-values.ts'
import { findSchemaViolations, getResourceByKind, type KubernetesResource, loadConfigText } from './kubernetes.ts'

const SYSCTL = 'net.ipv4.ip_unprivileged_port_start'
const { hosts } = transparent
const files = { certFile: '/tls/tls.crt', keyFile: '/tls/tls.key' }
const inHouse = { 'tf.acme.example': { filesystem: '/own' } }
const hasIpv6 = Object.values(networkInterfaces())
  .flat()
  .some((each) => each?.address === '::1')

const withConfig = (values: { config: object }, config: object) => ({
  ...values,
  config: { ...values.config, ...config },
})
const withListen = (values: { config: object }, listen: object) =>
  withConfig(values, { transparent: { hosts, listen } })
const renderPod = (values: object) => getPodTemplate(renderChart(values)).spec
const findVariables = (pod: KubernetesResource, wanted: string) =>
  pod.containers[0].env.filter(({ name }: KubernetesResource) => name === wanted)

describe.runIf(hasHelm)('the Helm chart with config.transparent', () => {
  it.each([
    [undefined, 'registry.terraform.io', true],
    ['A.example', 'a.EXAMPLE', false],
    [['a.example:443', { 'b.example': null }], ['a.example', 'b.example'], false],
    [{ 'a.example': null, 'a.example:8443': {} }, ['a.example'], true],
    [['a.example', '*.corp.example'], ['a.example', 'tf.corp.example'], false],
    [inHouse, ['tf.acme.example'], true],
    [[inHouse], hosts, true],
    [[inHouse], [...hosts, 'tf.acme.example'], false],
    [['a.example', inHouse], ['a.example', 'tf.acme.example'], false],
  ])(
    "replaces the runner's CLI configuration only if an origin needs a host block: origins %j, hosts %j",
    async (origins, names, isReplaced) => {
      const resources = renderChart({ ...realNamesSeedValues, config: { origins, transparent: { hosts: names } } })
      const pod = getPodTemplate(resources).spec
      expect(findVariables(pod, 'TF_CLI_CONFIG_FILE').length > 0).toBe(isReplaced)
      // The chart repeats the mirror's rules for origins, so both must come to the same result.
      const config = await loadConfigText(getMirrorConfigText(resources))
      const { hostnames } = pod.hostAliases[0]
      expect(hostnames).toEqual(config.transparent?.hosts)
      expect(Object.keys(config.origins).some((host) => !host.includes('*') && !hostnames.includes(host))).toBe(
        isReplaced,
      )
    },
  )

  it("adds to the pod's own aliases and sysctls, and keeps the runner's SSL_CERT_DIR", async () => {
    const other = { ip: '192.0.2.1', hostnames: ['git.example.com'] }
    const sysctl = { name: 'net.ipv4.tcp_syncookies', value: '1' }
    const env = [{ name: 'SSL_CERT_DIR', value: '/own:/terramirror' }]
    const { sidecar } = realNamesSeedValues
    const resources = renderChart({
      ...realNamesSeedValues,
      sidecar: { ...sidecar, runner: { ...sidecar.runner, env } },
      hostAliases: [{ ip: '127.0.0.1', hostnames: ['database', hosts[0]] }, other],
      podSecurityContext: { fsGroup: 7, sysctls: [sysctl] },
    })
    for (const resource of resources) expect(await findSchemaViolations(resource)).toEqual([])
    const pod = getPodTemplate(resources).spec
    expect(pod.hostAliases).toEqual([{ ip: '127.0.0.1', hostnames: ['database', ...hosts] }, other])
    expect(pod.securityContext).toMatchObject({ fsGroup: 7, sysctls: [sysctl, { name: SYSCTL, value: '443' }] })
    expect(findVariables(pod, 'SSL_CERT_DIR')).toEqual(env)
  })

  it.each([
    [null, '443'],
    [{ sysctls: [{ name: SYSCTL, value: '0' }] }, '0'],
  ])('sets the sysctl once with the podSecurityContext %j', (podSecurityContext, value) => {
    const { securityContext } = renderPod({ ...realNamesSeedValues, podSecurityContext })
    expect(securityContext.sysctls).toEqual([{ name: SYSCTL, value }])
  })

  it("leaves the runner's trust alone if the certificate is your own", () => {
    expect(findVariables(renderPod(withListen(realNamesSeedValues, { tls: files })), 'SSL_CERT_DIR')).toEqual([])
  })

  const sealedFleet = withConfig(fleetValues, realNamesSubnetValues.config)
  it.each([
    [realNamesSubnetValues, 443, undefined],
    [{ config: realNamesParentValues.config }, 443, undefined],
    [withListen(sealedFleet, { tls: files, port: 443 }), 443, [{ name: SYSCTL, value: '443' }]],
    [withListen(sealedFleet, { tls: false }), 80, undefined],
  ])('serves a subnet through a second port of the Service: %j', async (values, port, sysctls) => {
    const resources = renderChart(values)
    for (const resource of resources) expect(await findSchemaViolations(resource)).toEqual([])
    const config = await loadConfigText(getMirrorConfigText(resources), { TERRAMIRROR_SHARED_KEY: 'k'.repeat(64) })
    const pod = getPodTemplate(resources).spec
    const { ports } = getResourceByKind(resources, 'Service').spec
    expect(ports).toMatchObject([{ port: 8443 }, { port }])
    expect(pod.containers[0].ports[1]).toEqual({
      name: ports[1].targetPort,
      containerPort: config.transparent?.listen.port,
    })
    expect([pod.hostAliases, pod.securityContext.sysctls]).toEqual([undefined, sysctls])
  })

  it("serves a subnet's IPv4 and IPv6 clients, with the CA that the notes name", async () => {
    await using directory = await mkdtempDisposable(join(tmpdir(), 'test-helm-'))
    await writeFile(join(directory.path, 'config.yaml'), getMirrorConfigText(renderChart(realNamesSubnetValues)))
    const port = await freePort()
    const set = [`dataDir=${directory.path}`, 'listen.port=0', `transparent.listen.port=${port}`, 'admin=off']
    const config = await loadConfig({ set, cwd: directory.path, env: {} })
    const server = await startServer({ config, version: '0.0.0-test', log: createLog(config.log, { write() {} }) })
    try {
      const ca = await readFile(join(directory.path, 'transparent/trust/ca.pem'), 'utf8')
      const request = { port, ca, host: 'registry.terraform.io', path: '/.well-known/terraform.json' }
      // 127.0.0.2 stands for the pod's address, which a listener on 127.0.0.1 would not serve.
      for (const address of hasIpv6 ? ['127.0.0.2', '::1'] : ['127.0.0.2'])
        expect(await fetchFullResponse({ ...request, address })).toHaveProperty('status', 200)
    } finally {
      await server.close(0)
    }
  })

  it.each([
    ['set config.parent.url or sidecar.seed', { ...sidecarValues, config: { transparent } }],
    ['config.mode=sealed', { config: { transparent } }],
    ['add it to config.origins', withConfig(realNamesSeedValues, { origins: ['*.terraform.io'] })],
    ['remove config.auth', withConfig(realNamesSubnetValues, { auth: {} })],
    ['its own parent', withConfig(realNamesParentValues, { transparent: { hosts: 'Mirror.example.com' } })],
    [
      'without a port, wildcard or placeholder',
      withConfig(realNamesSeedValues, { transparent: { hosts: `\${env:A}` } }),
    ],
    ['127.0.0.1:443', withListen(realNamesSeedValues, { host: '0.0.0.0' })],
    ['127.0.0.1:443', withListen(realNamesSeedValues, { port: 9443 })],
    ['127.0.0.1:443', withListen(realNamesSeedValues, { tls: 'Off' })],
    ['remove it from hostAliases', { ...realNamesSeedValues, hostAliases: [{ ip: '192.0.2.1', hostnames: hosts }] }],
    ['at most 443', { ...realNamesSeedValues, podSecurityContext: { sysctls: [{ name: SYSCTL, value: '1024' }] } }],
    ['loopback', withListen(realNamesSubnetValues, { host: '127.0.0.1' })],
    ['a port of its own', withListen(realNamesSubnetValues, { port: 8444 })],
    ['set service.port', { ...realNamesSubnetValues, service: { port: 443 } }],
    ['config.transparent.listen.tls', sealedFleet],
    ['need the generated files', { ...sidecarValues, sidecar: { ...sidecarValues.sidecar, keepCliConfig: true } }],
  ])('rejects values that cannot work, and says "%s"', (remedy, values) => {
    expect(() => renderChart(values)).toThrow(remedy)
  })
})
