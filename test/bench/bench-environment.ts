import { copyFile, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { freePorts } from '../fixtures/free-port.ts'
import type { PublishProviderOptions } from '../fixtures/origin/release.ts'
import { createTestCa } from '../fixtures/tls-fixture.ts'
import { type BenchMirror, type BenchMirrorSettings, type CertificateFiles, startBenchMirror } from './bench-mirror.ts'
import type { MonitoredProcess } from './monitored-process.ts'
import { startNginx } from './nginx.ts'
import { BENCH_REGISTRY_HOST, type OriginPorts, StaticRegistryFiles } from './static-registry-files.ts'

/** The bandwidth of the throttled origin for one client, as nginx's `limit_rate`. */
export const SLOW_ORIGIN_RATE = '50m'

/** The peer: nginx over the same files as the mirror, with the same certificate. */
export interface NginxBaseline extends AsyncDisposable {
  readonly service: MonitoredProcess
  readonly ports: {
    readonly files: number
    readonly filesLogged: number
    readonly filesTls: number
    /** A cache in front of the metadata. */
    readonly cached: number
    /** https, a cache in front of the origin, with its lock. */
    readonly cachedOrigin: number
    readonly cachedSlowOrigin: number
    /** http, the same. */
    readonly cachedOriginPlain: number
  }
}

/** How much a run measures. */
export interface BenchScope {
  readonly rounds: number
  /** If true, a section can skip the measurements that `docs/performance.md` does not show. */
  readonly isForPage: boolean
}

/** The origin, files and certificates that all parts of the benchmark share. */
export interface BenchEnvironment extends BenchScope {
  readonly directory: string
  readonly files: StaticRegistryFiles
  readonly origin: OriginPorts
  readonly caFile: string
  readonly certificate: CertificateFiles
  /** Starts a mirror of the origin with its own data directory, as `npm start` does. The caller disposes of it. */
  startMirror(settings: BenchMirrorSettings): Promise<BenchMirror>
  /** Starts nginx as the peer. The caller disposes of it. */
  startPeer(cpu?: string): Promise<NginxBaseline>
  /** Publishes a provider at the origin, unless another part of the benchmark did before. */
  publishOnce(publication: PublishProviderOptions, more?: readonly string[]): Promise<void>
  /** Makes the peer serve `content` at `path`. A string names a file to copy. */
  copyToPeer(path: string, content: Uint8Array | string): Promise<void>
  /** The number of archive requests to the origin since the last call. */
  archiveFetches(): Promise<number>
  /** All requests to the origin so far, as `METHOD PATH`. */
  originRequests(): Promise<string[]>
}

/** Creates certificates and directories, and starts the origin. Disposing of the result removes them all. */
export async function openBenchEnvironment(scope: BenchScope): Promise<BenchEnvironment & AsyncDisposable> {
  await using opened = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'terramirror-bench-'))
  opened.defer(() => rm(directory, { recursive: true, force: true }))
  const certificate = await makeCertificate(directory)
  const files = await StaticRegistryFiles.create(directory)
  const peerRoot = join(directory, 'peer-root')
  await mkdir(peerRoot)
  const [fast = 0, slow = 0, documents = 0] = await freePorts(3)
  const origin = { fast, slow, documents }
  const originLog = join(directory, 'origin.log')
  opened.use(
    await startNginx({
      directory: join(directory, 'origin'),
      certificate,
      port: fast,
      http: originServers(origin, { root: files.root, peerRoot, log: originLog }),
    }),
  )
  let count = 0
  let seen = 0
  const published = new Set<string>()
  const originRequests = async () => (await readFile(originLog, 'utf8')).split('\n').slice(0, -1)
  const resources = opened.move()
  return {
    ...scope,
    directory,
    files,
    origin,
    caFile: certificate.caFile,
    certificate,
    startMirror: (settings) =>
      startBenchMirror({ directory: join(directory, `mirror-${count++}`), certificate, origin, settings }),
    startPeer: (cpu) =>
      startPeer({ directory: join(directory, `peer-${count++}`), peerRoot, certificate, origin, cpu }),
    async publishOnce(publication, more) {
      if (published.has(publication.provider)) return
      published.add(publication.provider)
      await files.publish(publication, more)
    },
    async copyToPeer(path, content) {
      const file = join(peerRoot, path)
      await mkdir(dirname(file), { recursive: true })
      if (typeof content === 'string') await copyFile(content, file)
      else await writeFile(file, content)
    },
    originRequests,
    async archiveFetches() {
      const all = (await originRequests()).filter((line) => /^GET \S+\.zip/.test(line)).length
      const fresh = all - seen
      seen = all
      return fresh
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

async function makeCertificate(directory: string): Promise<CertificateFiles> {
  const ca = await createTestCa()
  const { cert, key } = await ca.issue(['localhost', '127.0.0.1', BENCH_REGISTRY_HOST])
  const files = {
    certFile: join(directory, 'cert.pem'),
    keyFile: join(directory, 'key.pem'),
    caFile: join(directory, 'ca.pem'),
  }
  await writeFile(files.certFile, cert)
  await writeFile(files.keyFile, key, { mode: 0o600 })
  await writeFile(files.caFile, ca.caPem)
  return files
}

function originServers(
  { fast, slow, documents }: OriginPorts,
  { root, peerRoot, log }: { root: string; peerRoot: string; log: string },
): string {
  return `
  log_format target '$request_method $request_uri';
  server { listen 127.0.0.1:${fast} ssl; root ${root}; access_log ${log} target;
    default_type application/json; }
  server { listen 127.0.0.1:${slow} ssl; root ${root}; access_log ${log} target;
    default_type application/json; location /releases/ { limit_rate ${SLOW_ORIGIN_RATE}; output_buffers 2 512k; } }
  server { listen 127.0.0.1:${documents}; root ${peerRoot}; }`
}

async function startPeer(options: {
  directory: string
  peerRoot: string
  certificate: CertificateFiles
  origin: OriginPorts
  cpu: string | undefined
}): Promise<NginxBaseline> {
  const { directory, peerRoot, certificate, origin, cpu } = options
  const [files = 0, filesLogged = 0, filesTls = 0, cached = 0, cachedOrigin = 0, cachedSlowOrigin = 0, plain = 0] =
    await freePorts(7)
  const ports = {
    files,
    filesLogged,
    filesTls,
    cached,
    cachedOrigin,
    cachedSlowOrigin,
    cachedOriginPlain: plain,
  }
  const cache = (target: string): string => `
    location / {
      proxy_pass ${target};
      proxy_cache peer;
      proxy_cache_key $uri$is_args$args;
      proxy_cache_valid 200 1h;
      proxy_cache_lock on;
      proxy_cache_lock_timeout 600s;
      proxy_cache_lock_age 600s;
      proxy_ssl_name ${BENCH_REGISTRY_HOST};
      proxy_ssl_server_name on;
      proxy_ssl_verify on;
      proxy_ssl_trusted_certificate ${certificate.caFile};
      proxy_ssl_protocols TLSv1.3;
    }`
  const fast = `https://127.0.0.1:${origin.fast}`
  const http = `
  proxy_cache_path ${directory}/cache levels=1:2 keys_zone=peer:10m max_size=50g inactive=1h use_temp_path=off;
  server { listen 127.0.0.1:${files}; root ${peerRoot}; }
  server { listen 127.0.0.1:${filesLogged}; root ${peerRoot}; access_log ${directory}/access.log combined; }
  server { listen 127.0.0.1:${filesTls} ssl; root ${peerRoot}; }
  server { listen 127.0.0.1:${cached}; ${cache(`http://127.0.0.1:${origin.documents}`)} }
  server { listen 127.0.0.1:${cachedOrigin} ssl; ${cache(fast)} }
  server { listen 127.0.0.1:${cachedSlowOrigin} ssl; ${cache(`https://127.0.0.1:${origin.slow}`)} }
  server { listen 127.0.0.1:${plain}; ${cache(fast)} }`
  const port = files
  const service = await startNginx({ directory, certificate, http, port, ...(cpu === undefined ? {} : { cpu }) })
  return { service, ports, [Symbol.asyncDispose]: () => service[Symbol.asyncDispose]() }
}
