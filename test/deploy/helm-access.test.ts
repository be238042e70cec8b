import { describe, expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { getMirrorConfigText, hasHelm, renderChart, runHelm } from './helm.ts'
import {
  fleetValues,
  ingress,
  parentJobValues,
  realNamesSeedValues,
  serviceMonitor,
  sidecarValues,
  transparent,
} from './helm-values.ts'
import { type KubernetesResource, loadConfigText } from './kubernetes.ts'

const ENV = {
  TERRAMIRROR_SHARED_KEY: 'k'.repeat(64),
  NO: 'false',
  OFF: 'off',
  ONLINE: 'online',
  LOCAL: 'localhost',
  OTHER: 'other.example',
}
const sha256 = 'a'.repeat(64)
const placeholder = (name: keyof typeof ENV) => `\${env:${name}}`

const origins = ['registry.acme.example']
const token = { token: 'a' }
const publicRegistry = (settings: object) => ({ origins: { 'registry.terraform.io': settings } })
const otherServices = { services: { 'modules.v1': 'https://other.example/modules/' } }
const otherNetworkMirror = { networkMirror: 'https://other.example/', verification: { signatures: 'whenListed' } }
const gitHost = (settings?: object) => ({ git: { 'git.example': { include: ['acme/*'], ...settings } } })
const local = (host: string, publicUrl: string) => ({ origins, listen: { host }, publicUrl })
const mutualTls = { certFile: '/tls.crt', keyFile: '/tls.key', clientCaFile: '/ca.pem' }

/** The verdict, the value `config`, and any other values. */
type Row = [verdict: 'accept' | 'reject', config: object, values?: KubernetesResource]

const ROWS: Row[] = [
  ['accept', {}, { ingress }],
  ['accept', { origins: ['Registry.Terraform.io.:443/', { 'registry.opentofu.org': null }] }],
  ['accept', publicRegistry({ useHostCredentials: 'No' })],
  ['reject', { origins: 'registry.acme.example' }],
  ['reject', { origins: ['registry.terraform.io', '*.terraform.io'] }, fleetValues],
  ['reject', { origins: ['registry.terraform.io:8443'] }],
  ['reject', publicRegistry(token)],
  ['reject', publicRegistry({ filesystem: '/in-house' })],
  ['reject', publicRegistry({ useHostCredentials: 'Yes' })],
  ['accept', { ...publicRegistry(otherServices), hosts: { 'git.example': token } }],
  ['reject', { ...publicRegistry(otherServices), hosts: { 'other.example': token } }],
  ['reject', { ...publicRegistry(otherNetworkMirror), hosts: { 'other.example': token } }],
  ['reject', { hosts: { 'registry.opentofu.org': token } }],

  ['accept', { ...gitHost(), hosts: { 'git.example': { caFile: '/ca.pem' }, 'other.example': token } }],
  ['accept', { ...gitHost({ url: 'https://other.example/' }), hosts: { 'git.example': token } }],
  ['reject', { ...gitHost(), hosts: { 'git.example': token } }, { ingress }],
  ['reject', { ...gitHost(), hosts: [{ 'Git.example.:8443': { basic: 'a:b' } }] }],
  [
    'reject',
    {
      ...gitHost({ url: 'ssh://git@other.example:2222/srv/' }),
      hosts: { 'other.example': { sshKeyFile: '/key', knownHostsFile: '/known_hosts' } },
    },
  ],
  ['reject', gitHost({ allowPrivateAddresses: true })],
  ['reject', gitHost({ address: '10.1.2.3:8443' })],
  ['reject', { ...gitHost(), mode: 'Sealed' }],
  ['reject', { ...gitHost(), seed: '/seed' }],
  ['reject', { ...gitHost(), ...parentJobValues.config }],

  ['accept', { origins, auth: { tokens: { ci: { sha256 } } } }],
  ['accept', { origins, auth: {} }],
  ['accept', { origins, listen: { tls: mutualTls } }],
  ['accept', { origins, auth: 'off' }, { serviceMonitor }],
  ['accept', { origins, auth: false, listen: { tls: false } }, { ingress }],
  ['accept', { ...gitHost(), mode: 'sealed', transparent, auth: false }],

  ['accept', { origins }, sidecarValues],
  ['accept', gitHost(), parentJobValues],
  ['accept', gitHost(), realNamesSeedValues],
  ['accept', local('::1', 'https://[::1]:8443/')],
  ['accept', local('LocalHost', 'https://mirror.localhost/')],
  ['reject', { origins, listen: { host: '::' } }, sidecarValues],
  ['reject', local('127.0.0.1', 'https://127.example.com/')],
  [
    'reject',
    { ...local('127.0.0.1', 'https://localhost/'), ...gitHost(), origins: undefined, seed: '/a', transparent },
  ],

  ['accept', { origins, auth: placeholder('OFF') }, { serviceMonitor }],
  ['accept', local(placeholder('LOCAL'), `https://${placeholder('LOCAL')}:8443/`)],
  ['accept', publicRegistry({ useHostCredentials: placeholder('NO') })],
  ['accept', { ...gitHost({ allowPrivateAddresses: placeholder('NO') }), mode: placeholder('ONLINE') }],
  ['accept', { ...gitHost({ url: `https://${placeholder('OTHER')}/` }), hosts: { 'git.example': token } }],
  ['reject', publicRegistry({ token: placeholder('OTHER') })],
]

describe.runIf(hasHelm)('open access to private items', () => {
  it.each(ROWS)('the chart and the mirror both %s %j', async (verdict, config, values = {}) => {
    const render = (more?: object) =>
      getMirrorConfigText(renderChart({ ...values, config: { ...values.config, ...config, ...more } }))
    if (verdict === 'accept') {
      await loadConfigText(render(), ENV)
      return
    }
    expect(render).toThrow('private items')
    const { auth: _, ...rejected } = parse(render({ auth: false }))
    await expect(loadConfigText(stringify(rejected), ENV)).rejects.toThrow('private items')
  })

  it.each([
    [{ origins }, [{ auth: { tokens: { ci: { sha256 } } } }, { isAuthOff: true }]],
    [{ ...gitHost(), mode: 'sealed', transparent }, [{ isAuthOff: true }]],
  ])("each option in the chart's error for %j works as printed", async (config, results) => {
    const render = async () => renderChart({ config })
    const error = await render().catch(String)
    const configs = Array.from(String(error).matchAll(/`--set (.+?)`/g), ([, setting = '']) => {
      const options = ['--set', setting.replace('SHA256', sha256), '--show-only', 'templates/config-map.yaml']
      return loadConfigText(parse(runHelm(['template', ...options, 'mirror'], { config })).data['config.yaml'])
    })
    expect(await Promise.all(configs)).toMatchObject(results)
  })
})
