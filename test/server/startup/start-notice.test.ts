import { spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import { formatStartNotice, type StartNoticeServerInfo } from '../../../src/server/startup/start-notice.ts'
import { BASE_ENV } from '../../programs.ts'
import { createTempDirectory } from '../store/temp-directory.ts'
import { SAMPLE_CA_PEM } from '../ui/sample-ca.ts'

const server: StartNoticeServerInfo = {
  url: 'https://localhost:8443/',
  caBundleFile: '/data/state/tls/ca-bundle.pem',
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

  it.each(['bash', 'sh'])(
    'the printed setup works when pasted into %s, even in a directory with spaces and quotes',
    async (shell) => {
      await using directory = await createTempDirectory()
      const cwd = join(directory.path, `it's a "$HOME" folder`)
      await mkdir(cwd)
      const caBundleFile = join(cwd, 'ca-bundle.pem')
      const text = await notice([], { caBundleFile })
      const pasted = text.slice(text.indexOf('dir='), text.indexOf('terraform init'))
      const script = `${pasted}\nprintf '%s\\n' "$SSL_CERT_FILE"\n`
      const env = { ...BASE_ENV, HOME: cwd }
      const { stdout, stderr } = spawnSync(shell, ['-eu'], { input: script, env, encoding: 'utf8' })
      expect(stderr).toBe('')
      expect(stdout.split('\n')).toEqual([caBundleFile, ''])
      expect(await readFile(join(cwd, '.terraform.d/terramirror.tfrc'), 'utf8')).toBe(
        'provider_installation {\n  network_mirror {\n    url = "https://localhost:8443/providers/"\n  }\n  direct { exclude = ["*/*/*"] }\n}\n',
      )
    },
  )

  it('the notice mentions authentication only if enabled, and credentials only if required', async () => {
    expect(await notice([])).not.toMatch(/Authentication|credentials/)
    expect(await notice(['auth.anonymous=refuse'])).toMatch(
      /are denied.*replace YOUR_TOKEN.*credentials "localhost:8443"/s,
    )
    const open = await notice(['auth.anonymous=public', 'policies.public.preReleases=false'])
    expect(open).toContain('clients without a token get the policy public')
    expect(open).not.toContain('credentials')
  })

  it('the notice recommends the network mirror first, then exec, and host blocks last', async () => {
    expect(await notice([])).toMatch(/network_mirror.*\nterramirror exec --mirror .*host blocks/s)
  })

  it("the notice includes the CA's SHA-256 fingerprint", async () => {
    expect(await notice([], { caPem: SAMPLE_CA_PEM })).toContain(new X509Certificate(SAMPLE_CA_PEM).fingerprint256)
  })

  it("the notice lists the served origins and the mirror's URL", async () => {
    const text = await notice([])
    expect(text).toContain('registry.terraform.io, registry.opentofu.org')
    expect(text).toContain('\nat https://localhost:8443/providers/\n')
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

  it('the notice omits SSL_CERT_FILE if the operator provides a certificate', async () => {
    const text = await notice([], { caBundleFile: undefined, caFile: undefined })
    expect(text).not.toContain('SSL_CERT_FILE')
    expect(text).not.toContain('undefined')
    expect(text).toContain('network_mirror')
  })

  it('the notice has no client configuration if TLS is off and publicUrl is not set', async () => {
    const started = { url: 'http://localhost:8443/', caBundleFile: undefined, caFile: undefined }
    const text = await notice(['listen.tls=off'], started)
    expect(text).toContain('TLS is off')
    expect(text).not.toContain('network_mirror {')
  })

  it("a sidecar's notice says that its http URL is not for a network_mirror block", async () => {
    const sidecar = ['mode=sealed', 'listen.tls=off', 'listen.host=127.0.0.1', 'clientConfigDir=/client']
    expect(await notice(sidecar, { url: 'http://127.0.0.1:8443/' })).toMatch(/is in \/client\..*reject.* plain http/s)
  })

  it('the notice uses publicUrl behind a proxy that terminates TLS', async () => {
    const publicUrl = 'https://mirror.example.com/behind/'
    const started = { url: publicUrl, caBundleFile: undefined, caFile: undefined }
    const text = await notice(['listen.tls=off', `publicUrl=${publicUrl}`], started)
    expect(text).toContain('url = "https://mirror.example.com/behind/providers/"')
  })
})
