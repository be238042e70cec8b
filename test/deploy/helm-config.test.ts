import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises'
import { networkInterfaces, tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createLog } from '../../src/base/log.ts'
import { loadConfig } from '../../src/config/load.ts'
import { applyReloadableSettings, listChangedSettings } from '../../src/config/reloadable.ts'
import { isProvablyComplete } from '../../src/config/watch.ts'
import { startServer } from '../../src/server/startup/server.ts'
import { freePort } from '../fixtures/free-port.ts'
import { fetchFullResponse } from '../gateway/http.ts'
import { getMirrorConfigText, getPodTemplate, hasHelm, renderChart } from './helm.ts'
import { fleetValues, gateway, httpRoute, ingress, parentJobValues, sidecarValues } from './helm-values.ts'
import { loadConfigText } from './kubernetes.ts'

const ENV = { TERRAMIRROR_SHARED_KEY: 'k'.repeat(64), LEVEL: 'debug' }
const sha256 = 'a'.repeat(64)
const hasIpv6 = Object.values(networkInterfaces())
  .flat()
  .some((each) => each?.address === '::1')

const loadRelease = (values: object) => loadConfigText(getMirrorConfigText(renderChart(values)), ENV)

describe.runIf(hasHelm)('the configuration that the Helm chart writes', () => {
  it('includes the `config` value, in every form that the mirror accepts', async () => {
    const config = {
      log: { level: `\${env:LEVEL}` },
      admin: false,
      auth: false,
      origins: ['a.example', { 'b.example': null }],
      mode: 'Sealed',
    }
    expect(await loadRelease({ config })).toMatchObject({
      log: { level: 'debug', format: 'json' },
      admin: 'off',
      origins: { 'a.example': {}, 'b.example': {} },
      mode: 'sealed',
    })
  })

  it.each([
    [{ persistence: { size: '7Gi' } }, 6_300_000_000],
    [{ persistence: { size: '1.5Ti' } }, 1_382_400_000_000],
    [{ persistence: { size: '512Mi' } }, 450_000_000],
    [{ persistence: { size: '10G' } }, 8_381_903_000],
    [{ persistence: { size: '1e10' } }, 8_381_903_000],
    [{ persistence: { size: 10_000_000_000 } }, 8_381_903_000],
    [{ persistence: { existingClaim: 'restored' } }, undefined],
    [{ ...fleetValues, fleet: { cacheSize: '300Mi' } }, 195_313_000],
  ])('derives the cache size from the volume size in %j', async (values, maxSize) => {
    expect((await loadRelease(values)).archives.maxSize).toBe(maxSize)
  })

  const { config: withParent, sidecar: job } = parentJobValues
  it.each([
    [{}, 45e9, 2.5e9],
    [{ persistence: { size: '10Gi' } }, 9e9, 0.5e9],
    [{ persistence: { enabled: false } }, 45e9, undefined],
    [{ persistence: { existingClaim: 'cache' } }, undefined, 1e9],
    [{ persistence: { existingClaim: 'cache', size: '10Gi' }, sidecar: job }, 9e9, 0.5e9],
    [{ config: { ...withParent, archives: { maxSize: '1GB' } } }, 1e9, 2.5e9],
    [{ config: { seed: '/seed' } }, undefined, undefined],
  ])('keeps a long-lived sidecar within its volume if it has a parent: %j', async (values, maxSize, minFree) => {
    const { archives } = await loadRelease({ ...sidecarValues, config: withParent, ...values })
    expect([archives.maxSize, archives.minFree]).toEqual([maxSize, minFree])
  })

  it.each([{}, { mode: 'fleet' }])('lets certificate files replace the automatic certificate: %j', async (values) => {
    const tls = { certFile: '/csi/tls.crt', keyFile: '/csi/tls.key' }
    const config = { ...('mode' in values && fleetValues.config), listen: { tls } }
    expect((await loadRelease({ ...values, config })).listen.tls).toEqual(tls)
  })

  it.each([
    [{ service: { port: 443 } }, 'https://terramirror.ci.svc/'],
    [{ gateway }, 'https://mirror.example.com/'],
    [{ gateway: { ...gateway, publicUrl: null } }, 'https://mirror.example.com/'],
    [{ gateway: { ...gateway, publicUrl: false } }, 'https://terramirror.ci.svc:8443/'],
    [{ httpRoute }, 'https://mirror.example.com/'],
    [{ ingress: { enabled: true, hosts: [{ host: 'mirror.example.com' }] } }, 'https://mirror.example.com/'],
    [{ ingress, config: { publicUrl: 'https://cdn.example.com/' } }, 'https://cdn.example.com/'],
  ])('derives publicUrl from %j', async (values, publicUrl) => {
    expect((await loadRelease(values)).publicUrl).toBe(publicUrl)
  })

  it('gives the Prometheus token the metrics role', async () => {
    const serviceMonitor = { enabled: true, tokenSecretName: 'scraper', tokenSha256: sha256 }
    const { admin } = await loadRelease({ serviceMonitor, config: { auth: {} } })
    expect(admin).toMatchObject({ listen: { host: '::' }, tokens: { prometheus: { sha256, role: 'metrics' } } })
  })

  it.each([{}, { listen: { tls: 'auto' } }, { listen: { tls: { names: ['other.example'] } } }])(
    'serves IPv4 and IPv6 clients, and keeps the CA when a gateway is added, with %j',
    async (config) => {
      await using directory = await mkdtempDisposable(join(tmpdir(), 'test-helm-'))
      let ca: string | undefined
      for (const values of [{ config }, { config, gateway }]) {
        await writeFile(join(directory.path, 'config.yaml'), getMirrorConfigText(renderChart(values)))
        const port = await freePort()
        const set = [`dataDir=${directory.path}`, `listen.port=${port}`, 'admin=off', 'mode=sealed']
        const lines: string[] = []
        const log = createLog({ level: 'debug', format: 'json' }, { write: (line) => lines.push(line) })
        const server = await startServer({
          config: await loadConfig({ set, cwd: directory.path, env: {} }),
          version: '0.0.0-test',
          log,
        })
        try {
          ca ??= await readFile(join(directory.path, 'trust/ca.pem'), 'utf8')
          for (const address of hasIpv6 ? ['127.0.0.1', '::1'] : ['127.0.0.1']) {
            expect(
              await fetchFullResponse({ address, port, ca, host: 'terramirror.ci.svc', path: '/providers/x' }),
            ).toHaveProperty('status', 404)
            await expect.poll(() => lines.join()).toContain(`"client":"${address}"`)
          }
        } finally {
          await server.close(0)
        }
      }
    },
  )

  describe('a configuration change', () => {
    const git = (include: string) => ({ git: { 'git.example': { include: [include] } } })
    const reloadable = {
      auth: { tokens: { ci: { sha256 } } },
      policy: { minimumAge: '3d' },
      policies: { team: {} },
      origins: ['registry.terraform.io'],
      hosts: { 'git.example': { token: 'a' } },
      upstream: { retries: 1 },
      verification: { expiredKeys: 'refuse' },
      trustedExportKeys: ['/keys.asc'],
      freshness: { versions: '1m' },
      archives: { maxArchiveSize: '1GB', keepLfsPointers: ['acme/demo/aws'], recheckAfter: '1h' },
      verify: { rate: '1MB' },
      listen: { trustedProxies: ['10.0.0.0/8'] },
      admin: { token: 'a', tokens: { a: { sha256, role: 'read' } } },
      log: { level: 'debug' },
    }

    it.each([
      [{}, reloadable, false],
      [{}, { strictAccess: false }, false],
      [{}, { auth: false }, false],
      [git('a/*'), git('b/*'), false],
      [{}, git('a/*'), true],
      [{}, { origins: ['a.example'], auth: false }, true],
      [{}, { archives: { maxSize: '1GB' } }, true],
      [{}, { admin: false }, true],
      [{}, { prefetch: {} }, true],
      [fleetValues.config, { ...fleetValues.config, freshness: { versions: '1m' } }, true],
    ])(
      'from %j to %j, the pod is replaced exactly if the mirror cannot reload the change',
      async (from, to, needsRestart) => {
        const render = (config: object) => renderChart({ ...('shared' in config && fleetValues), config })
        const [before, after] = [render(from), render(to)]
        const desired = await loadConfigText(getMirrorConfigText(after), ENV)
        const reloaded = applyReloadableSettings(await loadConfigText(getMirrorConfigText(before), ENV), desired)
        expect(listChangedSettings(reloaded, desired).length > 0).toBe(needsRestart)
        expect(JSON.stringify(getPodTemplate(before)) !== JSON.stringify(getPodTemplate(after))).toBe(needsRestart)
        // Without the end marker, a reload could not remove `auth` or `policy` again.
        expect(isProvablyComplete(getMirrorConfigText(after))).toBe(true)
      },
    )
  })
})

it.runIf(hasHelm)(
  'the Helm chart writes labels, annotations and pull secrets in the types that Kubernetes accepts',
  () => {
    const annotations = { flag: true, off: false, port: 8443, zero: 0, account: 123456789012, text: 'a"b' }
    const strings = { flag: 'true', off: 'false', port: '8443', zero: '0', account: '123456789012', text: 'a"b' }
    const resources = renderChart({
      ...Object.fromEntries(['service', 'serviceAccount', 'persistence'].map((name) => [name, { annotations }])),
      ingress: { enabled: true, hosts: ['mirror.example'], annotations },
      podAnnotations: annotations,
      commonLabels: { cost: 1234 },
      nodeSelector: { spot: true },
      imagePullSecrets: ['a', { name: 'b' }],
    })
    const pod = getPodTemplate(resources)
    const annotated = [pod, ...resources].filter(({ metadata }) => metadata.annotations?.flag)
    expect(annotated.map(({ metadata }) => metadata)).toMatchObject(
      Array(5).fill({ annotations: strings, labels: { cost: '1234' } }),
    )
    expect(pod.spec).toMatchObject({ nodeSelector: { spot: 'true' }, imagePullSecrets: [{ name: 'a' }, { name: 'b' }] })
  },
)
