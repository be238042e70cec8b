import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdir, readdir, readFile, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { runDiagnostics } from '../../../../src/doctor/diagnostics.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from '../../../docs/guide.ts'
import { getAdminEndpoint, readAdminToken, requestAdmin } from '../../../fixtures/admin-client.ts'
import { GitTestbed, runAdminCommand } from '../../../fixtures/git-testbed.ts'
import {
  type InProcessTestMirror,
  prepareMirrorDirectory,
  spawnMirror,
  startMirror,
  type TestMirror,
} from '../../../fixtures/mirror-fixture.ts'
import { REGISTRY_HOST } from '../../../fixtures/mirror-workspace.ts'
import { mountSmallDisk } from '../../../fixtures/small-disk.ts'
import { createTempGpgKeyring, hasGpg, type TempGpgKeyring } from '../../../terraform/verify/gpg-fixture.ts'

type Files = Record<string, Buffer | string>

const LOCKED = ['--passphrase', 'correct horse']
let testbed: GitTestbed
let gpg: TempGpgKeyring
let online: TestMirror
/** Both trust every key but `untrusted`. Nothing is ever imported into `untouched`. */
let sealed: TestMirror, untouched: InProcessTestMirror
let tar: Buffer, otherTar: Buffer
let rsa: string, ed25519: string, subkey: string, expired: string, revoked: string, untrusted: string
let trusted: string[]

describe.runIf(hasGpg)('signed exports', () => {
  beforeAll(async () => {
    testbed = await GitTestbed.open()
    gpg = await createTempGpgKeyring()
    // By default, the agent spends a second on each use of a passphrase.
    await writeFile(join(gpg.home, 'gpg-agent.conf'), 's2k-count 65536\n')
    online = await testbed.start()
    for (const provider of ['acme/one', 'acme/two']) {
      await testbed.origin.publish({ provider, version: '1.0.0', platforms: ['linux_amd64'], archiveBytes: 600_000 })
      await online.archive(provider, '1.0.0', 'linux_amd64')
    }
    const directory = await writeFiles({})
    await runAdminCommand(online, 'export', join(directory, 'all'))
    await runAdminCommand(online, 'export', join(directory, 'one'), `${REGISTRY_HOST}/acme/one`)
    tar = await readFile(join(directory, 'all'))
    otherTar = await readFile(join(directory, 'one'))
    await createKeys()
    const file = join(
      await writeFiles({ keys: gpg.run('20240701', ['--export', ed25519, subkey, expired, revoked]) }),
      'keys',
    )
    trusted = [gpg.exportKey(rsa), file]
    sealed = await testbed.start({ mode: 'sealed', trustedExportKeys: trusted })
    untouched = await startMirror(testbed.options({ mode: 'sealed', trustedExportKeys: trusted }))
  }, 120_000)
  afterAll(async () => {
    for (const each of [online, sealed, untouched, gpg, testbed]) await each?.[Symbol.asyncDispose]()
  })

  describe('export', () => {
    test.each<[string, () => string[]]>([
      ["gpg's default RSA key", () => ['--armor', '--export-secret-keys', rsa]],
      ['a binary Ed25519 key', () => ['--export-secret-keys', ed25519]],
      [
        'a subkey with a passphrase, whose primary key is offline',
        () => [...LOCKED, '--armor', '--export-secret-subkeys', subkey],
      ],
      ['the key that follows an expired one', () => ['--armor', '--export-secret-keys', expired, untrusted]],
    ])('export --sign-key with %s writes an unchanged tar and a signature that gpg accepts', async (_name, args) => {
      const directory = await writeFiles({ key: gpg.run('20240701', args()), passphrase: 'correct horse\r\n' })
      const file = join(directory, 'mirror.tar')
      const options = ['--sign-key', join(directory, 'key'), '--passphrase-file', join(directory, 'passphrase')]
      const { stdout } = await runAdminCommand(online, 'export', file, ...options, '--json')
      const withoutTime = (bytes: Buffer) => bytes.toString('latin1').replace(/"exportedAt": "[^"]+"/, '')
      expect(withoutTime(await readFile(file)) === withoutTime(tar)).toBe(true)
      const status = gpg.run('20990101', ['--status-fd', '1', '--verify', `${file}.asc`, file]).toString()
      expect(status).toMatch(new RegExp(`GOODSIG.*VALIDSIG .* 00 ${JSON.parse(stdout).signer.fingerprint}`, 's'))
    })

    test.each<[string, () => Files, string[], RegExp]>([
      ['a public key', () => ({ key: gpg.exportKey(rsa) }), [], /no readable private OpenPGP key/],
      [
        'an expired key',
        () => ({ key: gpg.run('20240701', ['--export-secret-keys', expired]) }),
        [],
        /can sign: .*expired/,
      ],
      [
        'a revoked key',
        () => ({ key: gpg.run('20240701', ['--export-secret-keys', revoked]) }),
        [],
        /can sign: .*revoked/,
      ],
      [
        'two valid keys',
        () => ({ key: gpg.run('20240701', ['--export-secret-keys', rsa, untrusted]) }),
        [],
        /several keys/,
      ],
      ['no passphrase', () => ({ key: lockedKey() }), [], /has a passphrase; pass it with --passphrase-file/],
      [
        'a wrong passphrase',
        () => ({ key: lockedKey() }),
        ['--passphrase-file', '/dev/null'],
        /Incorrect key passphrase/,
      ],
      ['a directory', () => ({ key: lockedKey() }), ['--layout', 'mirror'], /a directory cannot be signed/],
    ])('export --sign-key fails and writes nothing with %s', async (_name, files, args, message) => {
      const directory = await writeFiles(files())
      const run = await runAdminCommand(
        online,
        'export',
        join(directory, 'out'),
        '--sign-key',
        join(directory, 'key'),
        ...args,
      )
      expect(run.stderr).toMatch(message)
      expect(await readdir(directory)).toEqual(['key'])
    })

    test('export warns about a stale signature file, and import still finds the new signature', async () => {
      const key = gpg.run('20240701', ['--export-secret-keys', ed25519])
      const directory = await writeFiles({ key, 'mirror.tar.sig': gpg.sign(otherTar, [ed25519]) })
      const file = join(directory, 'mirror.tar')
      for (const args of [[], ['--sign-key', join(directory, 'key')]]) {
        const { stderr } = await runAdminCommand(online, 'export', file, ...args)
        expect(stderr.match(/\S+(?= is left from an earlier export)/g)).toEqual([`${file}.sig`])
      }
      expect(await runAdminCommand(sealed, 'import', file)).toMatchObject({ code: 0 })
    })
  })

  describe('import', () => {
    test.each<[string, () => Files, () => string]>([
      ['RSA', () => signed(tar, gpg.sign(tar, [rsa])), () => rsa],
      ['Ed25519, armored', () => ({ 'a.tar': tar, 'a.tar.asc': armored([ed25519]) }), () => ed25519],
      ['a subkey', () => signed(tar, gpg.sign(tar, [subkey], LOCKED)), () => subkey],
      ['a key that has expired since', () => signed(tar, gpg.sign(tar, [expired])), () => expired],
      [
        'a clock that is years ahead',
        () => signed(tar, gpg.run('20900101', ['-b', '-u', ed25519], tar)),
        () => ed25519,
      ],
      ['an untrusted and a trusted key', () => signed(tar, gpg.sign(tar, [untrusted, rsa])), () => rsa],
      [
        'several armored blocks',
        () => signed(tar, armored([untrusted]).repeat(8) + armored([rsa]).repeat(4)),
        () => rsa,
      ],
      [
        'a file that PowerShell saved',
        () => signed(tar, Buffer.from(`\ufeff${armored([rsa]).replaceAll('\n', '\r\n')}`, 'utf16le')),
        () => rsa,
      ],
      [
        'a file of almost 32 KiB',
        () =>
          signed(
            tar,
            Buffer.concat(Array(4).fill(gpg.sign(tar, [rsa], ['-N', `a@acme.example=${'x'.repeat(7_500)}`]))),
          ),
        () => rsa,
      ],
      ['armored, in base64', () => signed(tar, btoa(armored([rsa]))), () => rsa],
      ['gzip afterward', () => ({ 'a.tgz': gzipSync(tar), 'a.tar.sig': gpg.sign(tar, [rsa]) }), () => rsa],
      ['zstd afterward', () => ({ 'a.tar.zst': zstdCompressSync(tar), 'a.tar.sig': gpg.sign(tar, [rsa]) }), () => rsa],
    ])('import accepts a signature from gpg, and the audit log names the signer: %s', async (_name, files, user) => {
      const signer = `${user()} (${fingerprintOf(user())})`
      expect(await importFiles(sealed, files())).toMatchObject({
        code: 0,
        stdout: expect.stringContaining(`by ${signer}`),
      })
      expect(await lastAudit(sealed)).toMatchObject({ action: 'import', result: 'done', signer })
      expect((await sealed.archive('acme/two', '1.0.0', 'linux_amd64')).status).toBe(200)
      await expect.poll(() => readdir(join(sealed.dataDir, 'tmp'))).toEqual([])
    })

    test.each<[string, () => Files, RegExp]>([
      ['is unsigned', () => ({ 'a.tar': tar }), /no signature came/],
      [
        'was changed at its end',
        () => signed(Buffer.from(tar).fill(1, tar.length - 1), gpg.sign(tar, [rsa])),
        /does not match/,
      ],
      ['was truncated', () => signed(tar.subarray(0, -512), gpg.sign(tar, [rsa])), /does not match/],
      ['was extended', () => signed(Buffer.concat([tar, otherTar]), gpg.sign(tar, [rsa])), /does not match/],
      [
        'was truncated after compression',
        () => signed(gzipSync(tar).subarray(0, -9), gpg.sign(tar, [rsa])),
        /damaged or incomplete/,
      ],
      [
        'was truncated before it was signed',
        () => signed(tar.subarray(0, -9_000), gpg.sign(tar.subarray(0, -9_000), [rsa])),
        /not a complete export/,
      ],
      [
        'has the signature of another export',
        () => signed(tar, gpg.sign(otherTar, [rsa])),
        /belongs to another export/,
      ],
      ['has the signature of an empty file', () => signed(tar, gpg.sign(Buffer.alloc(0), [ed25519])), /does not match/],
      ['is signed by an untrusted key', () => signed(tar, gpg.sign(tar, [untrusted])), /is not in trustedExportKeys/],
      [
        'pairs an untrusted signature with a trusted one of another file',
        () => signed(tar, Buffer.concat([gpg.sign(tar, [untrusted]), gpg.sign(otherTar, [rsa])])),
        /does not match/,
      ],
      ['is signed by a revoked key', () => signed(tar, revokedSignature), /revoked/],
      [
        'has an expired signature',
        () => signed(tar, gpg.sign(tar, [rsa], ['--default-sig-expire', '1d'])),
        /signature has expired/,
      ],
      ['is signed in text mode', () => signed(tar, gpg.sign(tar, [rsa], ['--textmode'])), /--no-textmode/],
      ['is signed with SHA-1', () => signed(tar, gpg.sign(tar, [rsa], ['--digest-algo', 'SHA1'])), /SHA-1/],
      [
        'was signed after compression',
        () => signed(gzipSync(tar), gpg.sign(gzipSync(tar), [rsa])),
        /covers the compressed file/,
      ],
      [
        'is a decompression bomb',
        () =>
          signed(
            zstdCompressSync(Buffer.concat([tar.subarray(0, 512), Buffer.alloc(60_000_000)])),
            gpg.sign(tar, [rsa]),
          ),
        /expands to more than/,
      ],
      ['has an empty signature', () => signed(tar, ''), /it is empty/],
      ['has a key as its signature', () => signed(tar, gpg.exportKey(rsa)), /not a detached OpenPGP signature/],
      [
        'has a signature that is not detached',
        () => signed(tar, gpg.run('20240601', ['--sign', '-u', rsa], otherTar)),
        /too large for a detached/,
      ],
    ])('import fails and stores nothing if the export %s', async (_name, files, message) => {
      // A mirror that has just started still writes its own files through `tmp`.
      const before = await listStored(untouched, ['blobs', 'records'])
      expect(await importFiles(untouched, files())).toMatchObject({ code: 1, stderr: expect.stringMatching(message) })
      await expect.poll(() => listStored(untouched)).toEqual(before)
      expect((await lastAudit(untouched)).signer).toBeUndefined()
    })

    test('import rejects a changed export with EXPORT_UNVERIFIED, whichever signature byte is corrupted', async () => {
      const signature = gpg.sign(tar, [ed25519])
      const body = Buffer.from(tar.subarray(0, 4_096)).fill('x', 600, 601).toString('latin1')
      for (const [index, byte] of signature.entries()) {
        const damaged = Buffer.from(signature).fill(byte ^ (1 << (index % 8)), index, index + 1)
        const { json } = await requestAdmin(untouched, `/import?signature=${damaged.toString('base64url')}`, {
          method: 'POST',
          body,
        })
        expect(json.code, `byte ${index}`).toBe('EXPORT_UNVERIFIED')
      }
    })

    test('a signature that is too large for a URL gets advice about signatures, not about JWTs', async () => {
      const { status, text } = await requestAdmin(untouched, `/import?signature=${'A'.repeat(70_000)}`, {
        method: 'POST',
      })
      expect([status, text.match(/signature|JWT/g)]).toEqual([431, ['signature']])
    })

    test('a mirror with trustedExportKeys rejects the import of a directory', async () => {
      const directory = testbed.newPath()
      await runAdminCommand(online, 'export', directory, '--layout', 'mirror')
      const signature = join(await writeFiles({ sig: gpg.sign(tar, [rsa]) }), 'sig')
      for (const args of [[], ['--signature', signature]])
        expect(await runAdminCommand(untouched, 'import', directory, ...args)).toMatchObject({
          code: 1,
          stderr: expect.stringContaining('no directories'),
        })
    })

    test('a signed import works with the curl command from the manual', async () => {
      const page = await readFile(new URL('../../../../docs/admin-api.md', import.meta.url), 'utf8')
      const [setUp = ''] = readDocsCodeBlocks('admin-api.md', 'sh')
      const line = `${/^admin .*\/import.*/m.exec(page)?.[0]} ${/`(--url-query signature.*?)`/.exec(page)?.[1]}`
      await writeFiles({ 'mirror.tar': tar, 'mirror.tar.asc': armored([untrusted, rsa]) }, sealed.directory)
      const script = `${setUp.replace('https://localhost:8444/', sealed.adminUrl)}\n${line}`
      const { stdout } = await promisify(execFile)('bash', ['-euc', script], { cwd: sealed.directory })
      expect(JSON.parse(stdout).signer).toMatchObject({ fingerprint: fingerprintOf(rsa), keyExpired: false })
    })

    test("the air-gap guide's signing commands keep the key private, and create an export that the built-in mirror verifies", async () => {
      const env = {
        TERRAMIRROR_ADMIN_TOKEN: await readAdminToken(online),
        GNUPGHOME: gpg.home,
        TERRAMIRROR_CONFIG_DIR: testbed.newPath(),
        TERRAMIRROR_CACHE_DIR: testbed.newPath(),
      }
      const machine = await SimulatedUserMachine.create(testbed.newPath(), env)
      await runAdminCommand(online, 'pin', 'set', 'infra', `${REGISTRY_HOST}/acme/one`)
      const [createKey = '', sign = ''] = readDocsCodeBlocks('air-gapped.md', 'sh', 'Sign your')
      const batch = 'umask 022; gpg() { command gpg --batch --pinentry-mode loopback --passphrase secret "$@"; }\n'
      const server = ` --server ${online.adminUrl} --ca-file ${online.dataDir}/trust/ca.pem`
      await machine.run(`${batch}${createKey}echo secret > ~/export-signing/passphrase.txt\n${sign.trimEnd()}${server}`)
      const readableByOthers = await machine.run('find * -type d ! -perm -o=x -prune -o -type f -perm -o=r -print')
      expect(readableByOthers).toContain('export-keys.asc')
      expect(readableByOthers).not.toMatch(/key\.asc|passphrase/)
      await writeFiles(
        { 'config.yaml': `origins: [${REGISTRY_HOST}]\ntrustedExportKeys: ${machine.home}/export-keys.asc\n` },
        env.TERRAMIRROR_CONFIG_DIR,
      )
      const output = await machine.run(`trap 'terramirror local stop' EXIT
        terramirror import --local - < mirror.tar || echo rejected
        terramirror import --local - --signature mirror.tar.asc < mirror.tar`)
      expect(output).toMatch(/^rejected\n.*was signed at .* by transfers@example\.com.*no signature came/s)
    }, 120_000)

    test('a mirror without trustedExportKeys never reports a signature as verified', async () => {
      const directory = await writeFiles(signed(tar, gpg.sign(tar, [rsa])))
      const file = join(directory, 'a.tar')
      const beside = await runAdminCommand(online, 'import', file)
      expect(beside).toMatchObject({ code: 0, stderr: expect.stringContaining(`not verifying ${file}.sig`) })
      expect(beside.stdout).not.toContain('signed')
      const named = await runAdminCommand(online, 'import', file, '--signature', `${file}.sig`)
      expect(named).toMatchObject({ code: 1, stderr: expect.stringContaining('it has no trustedExportKeys') })
    })
  })

  describe('trustedExportKeys', () => {
    test.each<[string, () => unknown, RegExp]>([
      ['an empty list', () => [], /no key is listed/],
      ['no value', () => null, /has no value/],
      ['empty text', () => '', /expected a file/],
      ['a missing file', () => [...trusted, './missing.asc'], /missing\.asc cannot be read/],
      ['an empty file', () => ['/dev/null'], /not a file of OpenPGP public keys/],
      [
        'a private key',
        () => [gpg.run('20240701', ['-a', '--export-secret-keys', ed25519]).toString()],
        /this is a private key/,
      ],
      ['a copy of a key from before its revocation', () => [beforeRevocation, ...trusted], /second, different copy/],
    ])('startup fails if trustedExportKeys has %s', async (_name, keys, message) => {
      await expect(
        startMirror({ ...testbed.options({ trustedExportKeys: keys() }), directory: testbed.newPath() }),
      ).rejects.toThrow(message)
    })

    test('trustedExportKeys stays in effect if it vanishes from a possibly truncated configuration file', async () => {
      await using mirror = await spawnMirror(testbed.options({ trustedExportKeys: trusted }))
      await prepareMirrorDirectory({ ...testbed.options(), directory: mirror.directory })
      await expect.poll(() => mirror.logText).toContain('no longer has the section')
      expect((await importFiles(mirror, { 'a.tar': tar })).stderr).toContain('no signature came')
    })

    test('trustedExportKeys follows key file changes and reloads, and never falls back to accepting everything', async () => {
      const file = join(await writeFiles({ keys: gpg.exportKey(rsa) }), 'keys')
      await using mirror = await startMirror(testbed.options())
      const reload = (more = {}) => mirror.reload(testbed.options({ trustedExportKeys: file, ...more }).config ?? {})
      const attempt = async (user: string) => (await importFiles(mirror, signed(tar, gpg.sign(tar, [user])))).stderr
      await reload({ verification: { expiredKeys: 'refuse' } })
      expect(await attempt(expired)).toContain('is not in trustedExportKeys')
      await writeFile(file, gpg.exportKey(rsa) + gpg.exportKey(expired))
      expect(await attempt(expired)).toContain('expired keys are rejected')
      await rm(file)
      await reload()
      expect(await attempt(rsa)).toContain('keys cannot be read')
      expect((await importFiles(mirror, { 'a.tar': tar })).stderr).toContain('no signature came')
    })
  })

  describe('the temporary copy of an export that is being verified', () => {
    test('spooling an unverified export evicts nothing from a full cache', async () => {
      await using mirror = await testbed.start({ trustedExportKeys: trusted, archives: { maxSize: '1MB' } })
      await mirror.archive('acme/one', '1.0.0', 'linux_amd64')
      const before = await listStored(mirror, ['blobs'])
      expect((await importFiles(mirror, signed(tar, gpg.sign(otherTar, [rsa])))).stderr).toContain('does not match')
      expect(await listStored(mirror, ['blobs'])).toEqual(before)
    })

    test('a spooled export cannot fill the disk, and is freed after a rejection, a disconnect and kill -9', async ({
      skip,
    }) => {
      await using disk = (await mountSmallDisk('30m')) ?? skip('cannot mount')
      await using mirror = await spawnMirror({
        ...testbed.options({ mode: 'sealed', trustedExportKeys: trusted }),
        directory: disk.path,
      })
      const signature = gpg.sign(tar, [rsa])
      const usedMegabytes = async () => {
        const { blocks, bfree, bsize } = await statfs(disk.path)
        return ((blocks - bfree) * bsize) / 1e6
      }
      expect((await importFiles(mirror, signed(randomBytes(40_000_000), signature))).stderr).toContain('STORAGE_FULL')
      expect(await usedMegabytes()).toBeLessThan(1)
      await expect.poll(() => mirror.logText).toContain('that must stay free')
      for (const ending of ['disconnect', 'kill']) {
        const { send, ...target } = getAdminEndpoint(mirror)
        const headers = { authorization: `Bearer ${await readAdminToken(mirror)}`, 'content-type': 'application/x-tar' }
        const path = `/admin/api/v1/import?signature=${signature.toString('base64url')}`
        const request = send({ ...target, method: 'POST', path, headers }).on('error', () => undefined)
        request.write(randomBytes(5_000_000))
        await expect.poll(usedMegabytes).toBeGreaterThan(5)
        if (ending === 'kill') await mirror.kill()
        request.destroy()
        await expect.poll(usedMegabytes).toBeLessThan(1)
      }
      await mirror.start()
      await expect.poll(() => readdir(join(mirror.dataDir, 'tmp'))).toEqual([])
    }, 120_000)
  })

  test('a seed needs the signature beside each export, as doctor predicts', async () => {
    const directory = testbed.newPath()
    const options = { ...testbed.options({ seed: './seed', trustedExportKeys: trusted }), directory }
    await prepareMirrorDirectory(options)
    const cases: [Files, RegExp][] = [
      [{ 'a.tar.gz': gzipSync(tar) }, /no signature came/],
      [{ 'a.tar.sig': gpg.sign(otherTar, [rsa]) }, /does not match/],
    ]
    for (const [files, message] of cases) {
      await writeFiles(files, join(directory, 'seed'))
      const findings = await runDiagnostics({ set: [], cwd: directory, env: {}, isOffline: true, providers: [] })
      expect(findings.find(({ check }) => check === 'seed')).toMatchObject({
        verdict: 'problem',
        text: expect.stringMatching(message),
      })
      await expect(startMirror(options)).rejects.toThrow(message)
      expect(await listStored({ dataDir: join(directory, 'data') }, ['blobs/sha256', 'tmp'])).toEqual([])
    }
    await writeFiles({ 'a.tar.asc': armored([rsa]) }, join(directory, 'seed'))
    await using mirror = await startMirror(options)
    expect((await mirror.archive('acme/two', '1.0.0', 'linux_amd64')).status).toBe(200)
    expect(mirror.logLines).toContainEqual(expect.objectContaining({ signer: `${rsa} (${fingerprintOf(rsa)})` }))
    expect(mirror.logText).not.toContain('ignoring entries')
  })

  test('a new export in the seed is imported without a signal, once its signature arrives', async () => {
    const directory = testbed.newPath()
    const seed = join(directory, 'seed')
    await writeFiles({ 'a.tar': otherTar, 'a.tar.sig': gpg.sign(otherTar, [rsa]) }, seed)
    await using mirror = await startMirror({ ...testbed.options({ seed, trustedExportKeys: trusted }), directory })
    const status = async () => (await mirror.archive('acme/two', '1.0.0', 'linux_amd64')).status
    await writeFiles({ 'b.tar': tar }, seed)
    await expect.poll(() => mirror.logText).toContain('no signature came')
    expect(await status()).toBe(404)
    await writeFiles({ 'b.tar.asc': armored([rsa]) }, seed)
    await expect.poll(status).toBe(200)
  })

  test.each([false, true])(
    'a seed file lifts no ban until a trusted key signs it (seedInPlace: %s)',
    async (seedInPlace) => {
      const policy = { versions: { '*/acme/two': '!= 1.0.0' } }
      await using source = await startMirror({ ...testbed.options({ policy }), directory: testbed.newPath() })
      await source.archive('acme/one', '1.0.0', 'linux_amd64')
      const exportFromSource = async () => {
        const file = testbed.newPath()
        await runAdminCommand(source, 'export', file)
        return await readFile(file)
      }
      const banning = await exportFromSource()
      await source.reload(testbed.options({}).config ?? {})
      const lifting = await exportFromSource()

      const directory = testbed.newPath()
      const seed = join(directory, 'seed')
      await writeFiles(
        { ...signed(tar, armored([rsa])), 'b.tar': banning, 'b.tar.sig': gpg.sign(banning, [rsa]) },
        seed,
      )
      await using mirror = await startMirror({
        ...testbed.options({ seed, seedInPlace, trustedExportKeys: trusted }),
        directory,
      })
      const status = async () => (await mirror.archive('acme/two', '1.0.0', 'linux_amd64')).status
      expect(await status()).toBe(404)

      // The signature comes first, so that the import cannot fail for the lack of one.
      await writeFiles({ 'c.tar.sig': gpg.sign(lifting, [untrusted]) }, seed)
      await writeFiles({ 'c.tar': lifting }, seed)
      await expect.poll(() => mirror.logText).toContain('could not import the seed')
      expect(await status()).toBe(404)
      await writeFiles({ 'c.tar.sig': gpg.sign(lifting, [rsa]) }, seed)
      await expect.poll(status).toBe(200)
    },
  )

  test('doctor warns if an imported seed is no longer validly signed by a trusted key', async () => {
    const directory = testbed.newPath()
    const trusting = (user: string) => ({
      ...testbed.options({ seed: './seed', trustedExportKeys: [gpg.exportKey(user)] }),
      directory,
    })
    const diagnose = async () => {
      const findings = await runDiagnostics({ set: [], cwd: directory, env: {}, isOffline: true, providers: [] })
      return findings.find(({ check }) => check === 'seed')
    }
    await writeFiles(signed(tar, armored([rsa])), join(directory, 'seed'))
    await using _mirror = await startMirror(trusting(rsa))
    expect(await diagnose()).toMatchObject({ verdict: 'ok' })
    await prepareMirrorDirectory(trusting(ed25519))
    expect(await diagnose()).toMatchObject({
      verdict: 'warning',
      text: expect.stringContaining('empty cache would reject'),
    })
    await writeFiles({ 'a.tar.sig': gpg.sign(otherTar, [ed25519]) }, join(directory, 'seed'))
    expect(await diagnose()).toMatchObject({ verdict: 'warning', text: expect.stringContaining('does not match') })
  })
})

let revokedSignature: Buffer
let beforeRevocation: string

async function createKeys(): Promise<void> {
  rsa = 'default@acme.example'
  gpg.run('20240101', ['--quick-generate-key', rsa, 'default', 'default', 'never'])
  ed25519 = gpg.makeKey('ed25519')
  expired = gpg.makeKey('ed25519', '1y')
  revoked = gpg.makeKey('ed25519', '50y')
  untrusted = gpg.makeKey('nistp256')
  subkey = 'subkey@acme.example'
  gpg.run('20240101', [...LOCKED, '--quick-generate-key', subkey, 'ed25519', 'cert', 'never'])
  gpg.run('20240102', [...LOCKED, '--quick-add-key', fingerprintOf(subkey), 'ed25519', 'sign', 'never'])
  revokedSignature = gpg.sign(tar, [revoked])
  beforeRevocation = gpg.exportKey(revoked)
  const certificate = await readFile(join(gpg.home, 'openpgp-revocs.d', `${fingerprintOf(revoked)}.rev`), 'utf8')
  gpg.run('20240701', ['--import'], Buffer.from(certificate.replace(':-----BEGIN', '-----BEGIN')))
}

function fingerprintOf(user: string): string {
  return /^fpr:+(\w+)/m.exec(gpg.run('20240701', ['--with-colons', '--list-keys', user]).toString())?.[1] ?? ''
}

function lockedKey(): Buffer {
  return gpg.run('20240701', [...LOCKED, '--export-secret-keys', subkey])
}

function armored(users: string[]): string {
  return gpg.sign(tar, users, ['--armor']).toString()
}

function signed(file: Buffer, signature: Buffer | string): Files {
  return { 'a.tar': file, 'a.tar.sig': signature }
}

async function writeFiles(files: Files, directory = testbed.newPath()): Promise<string> {
  await mkdir(directory, { recursive: true })
  for (const [name, content] of Object.entries(files)) await writeFile(join(directory, name), content)
  return directory
}

/** Imports the first of the files. */
async function importFiles(mirror: TestMirror, files: Files) {
  return await runAdminCommand(mirror, 'import', join(await writeFiles(files), String(Object.keys(files)[0])))
}

async function lastAudit({ dataDir }: TestMirror): Promise<Record<string, unknown>> {
  const text = await readFile(join(dataDir, 'state/journals/audit.ndjson'), 'utf8').catch(() => '')
  return JSON.parse(text.trimEnd().split('\n').at(-1) || '{}')
}

async function listStored(
  { dataDir }: { dataDir: string },
  directories = ['blobs', 'records', 'tmp'],
): Promise<string[]> {
  const names = await readdir(dataDir, { recursive: true })
  return names.filter((name) => directories.some((directory) => name.startsWith(`${directory}/`))).sort()
}
