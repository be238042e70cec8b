import { readdir, readFile, writeFile } from 'node:fs/promises'
import { buffer } from 'node:stream/consumers'
import { generateKey } from 'openpgp'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { packTar } from '../../../src/base/files/tar.ts'
import { runCommand } from '../../fixtures/run-command.ts'
import { createTempDirectory } from '../../server/store/temp-directory.ts'
import { StubAdminServer } from '../stub-admin-server.ts'

const PROVIDER = 'registry.example.test/acme/widget'
const ARCHIVE = 'terraform-provider-widget_1.0.0_linux_amd64.zip'
const ZEROS = Buffer.alloc(2_048)
const INDEX = Buffer.from('{"versions":{"1.0.0":{}}}')
const TAR = await buffer(
  packTar([
    { name: `${PROVIDER}/${ARCHIVE}`, size: ZEROS.length, mode: 0o644, content: [ZEROS] },
    { name: `${PROVIDER}/index.json`, size: INDEX.length, mode: 0o644, content: [INDEX] },
  ]),
)
const INCOMPLETE_BODIES = [
  ['is empty', Buffer.alloc(0)],
  ['ends inside a file of zeros', TAR.subarray(0, 512 + 1_024)],
  ['ends between two files', TAR.subarray(0, 512 + ZEROS.length)],
  ['lacks only the end marker', TAR.subarray(0, -1_024)],
  ['lacks half of the end marker', TAR.subarray(0, -512)],
  ['is a sign-in page', Buffer.from('<html>'.repeat(200))],
] as const
const FAILED = { code: 1, stdout: '', stderr: expect.stringContaining('is incomplete') }

let api: StubAdminServer

beforeAll(async () => {
  api = await StubAdminServer.start()
  // As a mirror of 2.0.0 responds.
  const unknownRoute = { error: 'no route', code: 'ROUTE_NOT_FOUND', request_id: 'req-1', base_url: '/admin/api/v1/' }
  api.route('GET banned', () => ({ status: 404, body: unknownRoute }))
  const { privateKey } = await generateKey({ userIDs: { name: 'Transfers' } })
  await writeFile(`${api.directory}/key.asc`, privateKey)
})
afterAll(() => api[Symbol.asyncDispose]())

/** The response ends normally, as it does behind a proxy that hides a lost connection. */
function runExport(body: Buffer, ...args: string[]) {
  api.route('GET export', () => ({ body, headers: { 'terramirror-items': '1', 'terramirror-gaps': '0' } }))
  return runCommand(['export', ...args, '--strict', '--quiet', ...api.options])
}

test.each(INCOMPLETE_BODIES)('an export that %s fails, and keeps the previous tar and signature', async (_, body) => {
  await using directory = await createTempDirectory()
  const file = `${directory.path}/mirror.tar`
  const args = [file, '--sign-key', `${api.directory}/key.asc`]
  expect(await runExport(TAR, ...args)).toMatchObject({ code: 0 })
  const signature = await readFile(`${file}.asc`, 'utf8')

  expect(await runExport(body, ...args)).toEqual(FAILED)
  expect(await readdir(directory.path)).toEqual(['mirror.tar', 'mirror.tar.asc'])
  expect(await readFile(file)).toEqual(TAR)
  expect(await readFile(`${file}.asc`, 'utf8')).toBe(signature)
})

test.each(INCOMPLETE_BODIES)('an export to a directory that %s fails, and damages no file', async (_, body) => {
  await using directory = await createTempDirectory()
  const args = [directory.path, '--layout', 'mirror']
  expect(await runExport(TAR, ...args)).toMatchObject({ code: 0 })

  expect(await runExport(body, ...args)).toEqual(FAILED)
  expect(await readdir(`${directory.path}/${PROVIDER}`)).toEqual(['index.json', ARCHIVE])
  expect(await readFile(`${directory.path}/${PROVIDER}/${ARCHIVE}`)).toEqual(ZEROS)
})

test('an import rejects a directory until the export to it has finished', async () => {
  await using directory = await createTempDirectory()
  const args = [directory.path, '--layout', 'mirror']
  // Nothing cleans up after a failure, so this is also what a killed export leaves.
  expect(await runExport(TAR.subarray(0, 512 + ZEROS.length), ...args)).toEqual(FAILED)
  expect(await runCommand(['import', directory.path, ...api.options])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('an export to it has not finished'),
  })

  expect(await runExport(TAR, ...args)).toMatchObject({ code: 0 })
  expect(await readdir(directory.path)).toEqual(['registry.example.test'])
})

test('an export to a directory says so if the mirror is too old to check it for bans', async () => {
  await using directory = await createTempDirectory()
  const args = [directory.path, '--layout', 'mirror']
  expect(await runExport(TAR, ...args)).toMatchObject({ code: 0, stderr: '' })
  expect(await runExport(TAR, ...args)).toMatchObject({ code: 0, stderr: expect.stringContaining('is too old') })
})

test('an export fails for the gaps that a mirror only reports in a header, unless it has --no-strict', async () => {
  await using directory = await createTempDirectory()
  api.route('GET export', () => ({ body: TAR, headers: { 'terramirror-items': '1', 'terramirror-gaps': '2' } }))
  const command = ['export', `${directory.path}/mirror.tar`, '--quiet', ...api.options]
  expect(await runCommand(command)).toMatchObject({ code: 1, stderr: expect.stringContaining('has 2 problems') })
  expect(await readdir(directory.path)).toEqual([])
  expect(await runCommand([...command, '--no-strict'])).toMatchObject({ code: 0 })
})
