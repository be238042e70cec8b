import { execFileSync, spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { PROJECT_ROOT } from '../../packaging/bundle.ts'
import { getLockedNpmPackage } from '../../packaging/lock-file.ts'
import { getNodePackagePath } from '../../packaging/node-runtime.ts'
import { verifyNodeBinary } from '../../packaging/official-node.ts'
import { createOriginSigningKey, type OriginSigningKey } from '../fixtures/origin/origin-key.ts'
import { createTempDirectory } from '../server/store/temp-directory.ts'
import { createUncheckedSigner, generateBackdatedKey, SECONDS_PER_DAY } from '../terraform/verify/signature-case.ts'

const [releaser, untrustedKey] = await Promise.all([createOriginSigningKey(), createOriginSigningKey()])
const { version } = getLockedNpmPackage(getNodePackagePath('arm64'))
const NAME = `node-v${version}-linux-arm64`
const FINGERPRINT = releaser.fingerprint.toUpperCase()
const ARCHIVE = `/v${version}/${NAME}.tar.gz`
const SUMS = `/v${version}/SHASUMS256.txt`
const SIGNATURE = `${SUMS}.sig`
const KEY = `/${FINGERPRINT}.asc`

async function pack(path: string, content: string): Promise<Buffer> {
  await using directory = await createTempDirectory()
  await mkdir(dirname(join(directory.path, path)), { recursive: true })
  await writeFile(join(directory.path, path), content)
  return execFileSync('tar', ['-cz', path], { cwd: directory.path })
}

async function createRelease(binary: string, { key = releaser, listedAs = NAME } = {}) {
  const archive = await pack(`${NAME}/bin/node`, binary)
  const sums = Buffer.from(`${hash('sha256', archive)}  ${listedAs}.tar.gz\n`)
  return { [ARCHIVE]: archive, [SUMS]: sums, [SIGNATURE]: await key.sign(sums), [KEY]: key.asciiArmor }
}

/** Verifies this binary against a server with these files. */
async function verify(
  binary: string,
  files: Record<string, Buffer | string | undefined>,
  fingerprint = FINGERPRINT,
): Promise<void> {
  await using server = createServer(({ url = '' }, response) => {
    response.writeHead(files[url] === undefined ? 404 : 200).end(files[url])
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  await using directory = await createTempDirectory()
  const file = join(directory.path, 'node')
  await writeFile(file, binary)
  await verifyNodeBinary(file, 'arm64', { releasesUrl: url, keysUrl: url, fingerprints: [fingerprint] })
}

const official = await createRelease('official')
const forged = await createRelease('changed', { key: untrustedKey })
const unlisted = await createRelease('changed', { listedAs: 'node-v1.0.0-linux-arm64' })

test('the official Node.js is accepted', async () => {
  await expect(verify('official', official)).resolves.toBeUndefined()
})

test('a release key counts even if its published copy had expired when it signed, but not if it is revoked', async () => {
  const verifyWith = async (key: OriginSigningKey) => {
    const fingerprint = key.fingerprint.toUpperCase()
    const files = { ...(await createRelease('official', { key })), [`/${fingerprint}.asc`]: key.asciiArmor }
    await verify('official', files, fingerprint)
  }
  const pair = await generateBackdatedKey({ keyExpirationTime: SECONDS_PER_DAY })
  const expired = { ...createUncheckedSigner(pair), fingerprint: pair.publicKey.getFingerprint() }
  await expect(verifyWith(expired)).resolves.toBeUndefined()
  await expect(verifyWith(await createOriginSigningKey({ revoked: true }))).rejects.toThrow('revoked')
})

test.each([
  ['the official release', official, 'differs from'],
  ['a replaced archive', { ...official, [ARCHIVE]: forged[ARCHIVE] }, 'does not match the signed checksums'],
  ['replaced checksums', { ...official, [ARCHIVE]: forged[ARCHIVE], [SUMS]: forged[SUMS] }, 'is not valid'],
  ['a replaced signature', { ...forged, [KEY]: official[KEY] }, 'no readable key has id'],
  ['a replaced key', forged, 'is not a release key'],
  ['no signature', { ...forged, [SIGNATURE]: undefined }, 'HTTP 404'],
  ['the checksums of another version', unlisted, 'does not match the signed checksums'],
])('a changed Node.js is rejected if the Node.js download site has %s', async (_, files, reason) => {
  await expect(verify('changed', files)).rejects.toThrow(reason)
})

test.runIf(process.platform === 'linux')('the bundled Node.js refuses to verify itself', () => {
  const script = join(PROJECT_ROOT, 'packaging/official-node.ts')
  const { status, stderr } = spawnSync(join(PROJECT_ROOT, 'node_modules/.bin/node'), [script], { encoding: 'utf8' })
  expect([status, stderr]).toEqual([1, expect.stringContaining('cannot verify itself')])
})

test('the release workflow runs nothing on the bundled Node.js before it is verified', async () => {
  const { jobs } = parse(await readFile(join(PROJECT_ROOT, '.github/workflows/release.yml'), 'utf8'))
  const waitsForNode = (name: string): boolean => name === 'node' || [jobs[name].needs ?? []].flat().some(waitsForNode)
  expect(Object.keys(jobs).filter((name) => !waitsForNode(name))).toEqual([])
  expect(jobs.node.steps.flatMap(({ run }: { run?: string }) => run ?? [])).toEqual([
    expect.stringMatching(/^npm ci --ignore-scripts /),
    '/usr/local/bin/node packaging/official-node.ts',
  ])
})
