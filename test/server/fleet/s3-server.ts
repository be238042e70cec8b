import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { glob, mkdtemp, rm } from 'node:fs/promises'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { findPrograms } from '../../clients.ts'
import { freePorts } from '../../fixtures/free-port.ts'
import { hasPrograms } from '../../prerequisites.ts'
import { FASTER_CLIENTS } from '../../programs.ts'
import { createMemoryS3 } from './memory-s3.ts'

/** The one bucket of every server. Tests use prefixes. */
export const TEST_BUCKET_NAME = 'fleet'

/** With these variables, the SDK reads none of the user's files and queries no metadata service. */
export const TEST_AWS_ENV = {
  AWS_ACCESS_KEY_ID: 'test-access',
  AWS_SECRET_ACCESS_KEY: 'test-secret-of-the-bucket',
  AWS_SESSION_TOKEN: '',
  AWS_PROFILE: '',
  AWS_REGION: 'us-east-1',
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
}
// For mirrors inside this process.
Object.assign(process.env, TEST_AWS_ENV)

/** The kinds of servers: one in memory, or the name of a real program. */
export type S3ServerKind = 'memory' | 'minio' | 'weed'

/** A server on 127.0.0.1. */
export interface LoopbackServer extends AsyncDisposable {
  readonly port: number
}

/** False if the program is not installed. */
export function isS3ServerAvailable(engine: S3ServerKind): boolean {
  return engine === 'memory' || hasPrograms(engine)
}

/** Starts an S3 server with the bucket {@link TEST_BUCKET_NAME}. The caller disposes of it. */
export async function startS3Server(engine: S3ServerKind): Promise<LoopbackServer> {
  return await (engine === 'memory' ? startLoopbackHttpServer(createMemoryS3(TEST_BUCKET_NAME)) : startProgram(engine))
}

/** Serves plain HTTP on any free port. */
export async function startLoopbackHttpServer(listener: RequestListener): Promise<LoopbackServer> {
  const server = createServer({ keepAliveTimeout: 600_000 }, listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    port: (server.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      server.close()
      server.closeAllConnections()
    },
  }
}

async function startProgram(engine: 'minio' | 'weed'): Promise<LoopbackServer> {
  await using started = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'test-s3-'))
  started.defer(() => rm(directory, { recursive: true, force: true }))
  const ports = await freePorts(8)
  const [port = 0] = ports
  started.defer(async () => {
    // SeaweedFS has no option for the location of these sockets.
    for await (const socket of glob(`/tmp/seaweedfs-*-grpc-{${ports}}.sock`)) await rm(socket, { force: true })
  })
  const args =
    engine === 'minio'
      ? ['--address', `127.0.0.1:${port}`, '--quiet', join(directory, 'data')]
      : seaweedOptions(directory, ports)
  const minio = {
    MINIO_ROOT_USER: TEST_AWS_ENV.AWS_ACCESS_KEY_ID,
    MINIO_ROOT_PASSWORD: TEST_AWS_ENV.AWS_SECRET_ACCESS_KEY,
  }
  const quiet = { MINIO_UPDATE: 'off', MINIO_CALLHOME_ENABLE: 'off', MINIO_BROWSER: 'off' }
  const env = { ...TEST_AWS_ENV, ...minio, ...quiet, ...FASTER_CLIENTS, HOME: directory, TMPDIR: directory }
  const child = spawn(findPrograms(engine)[0] ?? engine, ['server', ...args], {
    cwd: directory,
    env,
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  let output = ''
  child.stderr.on('data', (chunk) => {
    output = (output + chunk).slice(-2_000)
  })
  const exited = once(child, 'exit')
  started.defer(async () => void (child.kill('SIGKILL') && (await exited)))
  for (const end = performance.now() + 55_000; !(await createBucket(port)); await sleep(200)) {
    if (child.exitCode !== null || performance.now() > end) throw new Error(`${engine} did not start: ${output}`)
  }
  return Object.assign(started.move(), { port })
}

function seaweedOptions(directory: string, ports: readonly number[]): string[] {
  const listeners = ['s3', 'master', 'volume', 'filer'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`])
  return [
    ...listeners.map((name, index) => `-${name}=${ports[index]}`),
    ...['-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-master.peers=none'],
    ...['-s3', '-s3.port.iceberg=0', `-s3.localSocket=${directory}/s3`, `-filer.localSocket=${directory}/filer`],
    ...[`-dir=${directory}`, '-volume.max=30', '-volume.minFreeSpace=0', '-master.volumeSizeLimitMB=1000'],
  ]
}

/** True once the bucket accepts an object. */
async function createBucket(port: number): Promise<boolean> {
  const client = new S3Client({ endpoint: `http://127.0.0.1:${port}`, forcePathStyle: true, maxAttempts: 1 })
  const limit = { abortSignal: AbortSignal.timeout(10_000) }
  await client.send(new CreateBucketCommand({ Bucket: TEST_BUCKET_NAME }), limit).catch(() => undefined)
  const put = await client
    .send(new PutObjectCommand({ Bucket: TEST_BUCKET_NAME, Key: 'ready', Body: 'yes' }), limit)
    .catch(() => undefined)
  client.destroy()
  return put !== undefined
}
