import { X509Certificate } from 'node:crypto'
import { describe, expect, it } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { formatStartNotice, type StartNoticeServerInfo } from '../../../src/server/startup/start-notice.ts'
import { SAMPLE_CA_PEM } from '../ui/sample-ca.ts'

const server: StartNoticeServerInfo = {
  url: 'https://localhost:8443/',
  caPem: SAMPLE_CA_PEM,
  caFile: '/data/state/tls/ca.pem',
  adminUrl: 'https://localhost:8444/',
}

async function notice(set: string[], started: Partial<StartNoticeServerInfo> = {}): Promise<string> {
  const config = await loadConfig({ set, cwd: import.meta.dirname, env: {} })
  return formatStartNotice(config, { ...server, ...started })
}

describe('the startup notice', () => {
  it('names only the CA of the real names, if the mirror serves those', async () => {
    const text = await notice(['mode=sealed', 'dataDir=/data', 'transparent.hosts=registry.terraform.io'])
    expect(text.match(/\S+\.pem/g)).toEqual(['/data/transparent/trust/ca.pem'])
  })

  it('says that an origin with a port needs a host block, and points to url', async () => {
    expect(await notice(['origins=[a.example, b.example:9000]'])).toMatch(/host block for b.example:9000,.*NAME\.url/s)
    expect(await notice(['origins.a.example.url=http://localhost:9000'])).not.toContain('host block')
  })

  it('warns of a loopback address only in the image, and not for a sidecar', async () => {
    const inImage = { isInImage: true }
    for (const host of ['127.0.0.1', 'localhost', '::1'])
      expect(await notice([`listen.host=${host}`], inImage)).toContain(`listen.host is ${host}`)
    expect(await notice([])).not.toContain('listen.host')
    expect(await notice(['listen.host=0.0.0.0'], inImage)).not.toContain('listen.host')
    expect(await notice(['listen.tls=off', 'clientConfigDir=/client'], inImage)).not.toContain('listen.host')
  })

  it('fits in 15 lines, even with the notices about authentication and publicUrl', async () => {
    const text = await notice(['auth.anonymous=refuse', 'listen.host=0.0.0.0'])
    expect(text.trimEnd().split('\n').length).toBeLessThanOrEqual(15)
  })

  it('the notice mentions authentication only if it is enabled', async () => {
    expect(await notice([])).not.toContain('Authentication')
    expect(await notice(['auth.anonymous=refuse'])).toContain('clients without a token are denied')
    const open = await notice(['auth.anonymous=public', 'policies.public.preReleases=false'])
    expect(open).toContain('clients without a token get the policy public')
  })

  it('names the CA and its SHA-256 fingerprint, and then the setup page', async () => {
    const { fingerprint256 } = new X509Certificate(SAMPLE_CA_PEM)
    expect(await notice([])).toMatch(new RegExp(`${server.caFile}.*${fingerprint256}.*setup page: ${server.url}`, 's'))
  })

  it("says that a browser will warn, only if the browser gets a certificate of the mirror's own CA", async () => {
    expect(await notice([])).toContain('browser will warn')
    expect(await notice([], { caPem: undefined })).not.toContain('browser')
    expect(await notice(['listen.behindTlsProxy=true', 'publicUrl=https://mirror.example/'])).not.toContain('browser')
  })

  it('begins with the two lines that scripts wait for', async () => {
    const text = await notice([])
    expect(text.split('\n', 2)).toEqual([
      'Terramirror serves registry.terraform.io, registry.opentofu.org',
      'at https://localhost:8443/providers/',
    ])
    expect(text.endsWith('\n')).toBe(true)
  })

  it("the notice shows the admin API's URL and where its token is, unless the API is off", async () => {
    const text = await notice(['stateDir=/state'])
    expect(text).toContain(
      'The admin API for operators is at https://localhost:8444/; its token is in /state/admin-token.',
    )
    expect(await notice(['admin.token=secret-token'])).toContain('its token is the configured one')
    expect(await notice(['admin.token=secret-token'])).not.toContain('secret-token')
    expect(await notice(['admin=off'], { adminUrl: undefined })).not.toContain('admin')
  })

  it.each(['0.0.0.0', '::', '192.0.2.7'])(
    'names the console under the public host if it listens on %s',
    async (host) => {
      const text = await notice([`admin.listen.host=${host}`, 'publicUrl=https://mirror.example.com:8443/behind/'])
      expect(text).toContain('token: https://mirror.example.com:8444/console/\n')
      expect(text).toContain('TERRAMIRROR_ADMIN_URL=https://mirror.example.com:8444/\n')
    },
  )

  it.each([
    ['listens on loopback', ['publicUrl=https://mirror.example.com/']],
    ['has no public name', ['admin.listen.host=0.0.0.0']],
  ])('names the console at localhost if it %s', async (_, set) => {
    const text = await notice(set)
    expect(text).toContain('localhost:8444/console/')
    expect(text).not.toContain('TERRAMIRROR_ADMIN_URL')
  })

  it('the notice mentions sealed mode only for a sealed mirror', async () => {
    expect(await notice(['mode=sealed'])).toContain('sealed')
    expect(await notice([])).not.toContain('sealed')
  })

  it('the notice mentions that a sealed mirror also serves its in-house origins', async () => {
    const origins = 'origins={ tf.acme.example: { filesystem: ./in-house } }'
    expect(await notice(['mode=sealed', origins])).toContain('in-house')
    expect(await notice(['mode=sealed'])).not.toContain('in-house')
  })

  it.each(['0.0.0.0', '::'])('the notice recommends publicUrl when listening on %s without it', async (host) => {
    const set = [`listen.host=${host}`]
    expect(await notice(set)).toContain('set publicUrl')
    expect(await notice([...set, 'publicUrl=https://mirror.example.com/'])).not.toContain('publicUrl')
    expect(await notice([])).not.toContain('publicUrl')
  })

  it('the notice names the configuration file, or says that there is none', async () => {
    const config = await loadConfig({ set: [], cwd: import.meta.dirname, env: {} })
    expect(formatStartNotice(config, server, '/etc/config.yml')).toContain('Configuration: /etc/config.yml')
    expect(formatStartNotice(config, server)).toContain('No config.yaml or config.yml was found.\n')
  })

  it('the notice names no CA if the operator provides a certificate', async () => {
    const text = await notice([], { caPem: undefined, caFile: undefined })
    expect(text).not.toContain('trust')
    expect(text).not.toContain('undefined')
    expect(text).toContain('setup page')
  })

  it('the notice asks for a reverse proxy if TLS is off and publicUrl is not set', async () => {
    const started = { url: 'http://localhost:8443/', caPem: undefined, caFile: undefined }
    const text = await notice(['listen.tls=off'], started)
    expect(text).toContain('TLS is off')
    expect(text).not.toContain('setup page')
  })

  it("a sidecar's notice says that its http URL is not for a network_mirror block", async () => {
    const sidecar = ['mode=sealed', 'listen.tls=off', 'listen.host=127.0.0.1', 'clientConfigDir=/client']
    expect(await notice(sidecar, { url: 'http://127.0.0.1:8443/' })).toMatch(/is in \/client\..*reject.* plain http/s)
  })

  it('the notice uses publicUrl behind a proxy that terminates TLS', async () => {
    const publicUrl = 'https://mirror.example.com/behind/'
    const started = { url: publicUrl, caPem: undefined, caFile: undefined }
    const text = await notice(['listen.tls=off', `publicUrl=${publicUrl}`], started)
    expect(text).toContain('setup page: https://mirror.example.com/behind/')
  })
})
