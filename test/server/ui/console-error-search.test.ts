import { stripVTControlCharacters } from 'node:util'
import fc from 'fast-check'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { parseClientErrors } from '../../../src/server/ui/console/client-error.ts'
import { TestGitRepository } from '../../fixtures/git-source-fixture.ts'
import { type InProcessTestMirror, startMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin } from '../../fixtures/origin/origin.ts'
import { createOriginSigningKey } from '../../fixtures/origin/origin-key.ts'
import { publishModuleFiles } from '../../fixtures/origin/sample-modules.ts'
import { startSidecarOf } from '../../fixtures/sidecar.ts'
import { hasPrograms } from '../../prerequisites.ts'
import {
  createTokenConfig,
  RED_TEAM_REGISTRY_HOST as GIT_HOST,
  getTestToken,
  SHARED_REGISTRY_HOST as HOST,
  withTestToken,
} from '../access/two-teams.ts'
// What `terraform init` and `tofu init` printed against this test's mirror, by client, setup and failure.
import PRINTED from './client-errors.json' with { type: 'json' }
import { signInToConsole } from './console-client.ts'

const HAS_GIT = hasPrograms('git')
/** The ways in which an error reaches the search box, which turns line breaks into spaces. */
const PASTES: Record<string, (printed: string) => string> = {
  'with colors': (printed) => printed,
  'with colors, but without escape characters': (printed) => printed.replaceAll('\u001b', ''),
  'from a terminal': stripVTControlCharacters,
  'with -no-color': (printed) => stripVTControlCharacters(printed).replaceAll(/[╷│╵] ?/g, ''),
  'from a CI log': (printed) =>
    (`- Installed ${HOST}/acme/old v1.0.0\n`.repeat(40) + printed).replaceAll(/^/gm, '2026-11-26T09:41:07.1234567Z '),
}

const opened = new AsyncDisposableStack()
let mirror: InProcessTestMirror
let operator: Awaited<ReturnType<typeof signInToConsole>>

/** Sends the search box, and follows the redirect. */
async function search(text: string) {
  const { location = '' } = (await operator.post('search', { q: text.replaceAll('\n', ' ') })).headers
  return { ...(await operator.open(location)), url: decodeURIComponent(location) }
}

const getOutput = (name: keyof typeof PRINTED) => stripVTControlCharacters(PRINTED[name])

/** The rows of the matching rejections, as in `acme/forged 1.0.0 SIGNATURE_INVALID`. */
async function findRejections(text: string): Promise<string[]> {
  const [section = ''] = /id="cause".*?<\/section>/s.exec((await search(text)).html) ?? []
  const rows = section.replaceAll('<wbr>', '').matchAll(/<th scope="row".*?(acme\/[^<]*|Access).*?<code>([A-Z_]+)</gs)
  return [...rows].map(([, item, code]) => `${item} ${code}`).sort()
}

beforeAll(async () => {
  const origin = opened.use(await startOrigin())
  const listedKeys = [await createOriginSigningKey()]
  await origin.publish({ provider: 'acme/old', version: '1.0.0', listedKeys })
  for (const version of ['1.0.0', '1.0.1']) await origin.publish({ provider: 'acme/forged', version, listedKeys })
  await origin.publish({ provider: 'acme/tampered', version: '1.0.0' })
  publishModuleFiles(origin, 'acme/net/aws', '1.0.0', { 'main.tf': '' })
  origin.fault({ provider: 'acme/tampered', kind: 'archive' }, { wrongBytes: true })
  origin.fault({ when: ({ url }) => /acme\/down|acme\/broken|acme-net-aws/.test(url) }, { status: 500 })
  const config = {
    upstream: { retries: 0 },
    ...(HAS_GIT && { git: { [GIT_HOST]: { include: ['git/acme/*'], address: origin.address } } }),
    hosts: { [GIT_HOST]: { caFile: './origin-ca.pem' } },
    auth: { anonymous: 'all', tokens: { old: createTokenConfig('old', { revoked: true }) } },
    policies: { all: { providers: { exclude: ['*/acme/secret'] }, modules: {}, git: {} } },
    admin: { listen: { port: 0 }, tokens: { oncall: createTokenConfig('oncall', { role: 'read' }) } },
  }
  mirror = opened.use(await startMirror({ origin, config: { ...config, mode: 'sealed' } }))
  await mirror.index('acme/fine')
  await mirror.reload(config)
  await mirror.restart()
  if (HAS_GIT) {
    const repository = opened.use(await TestGitRepository.create())
    await repository.commit({ 'main.tf': '' }, { tag: 'v1.0.0' })
    origin.serveGit('acme/dns', repository)
    for (const name of ['dns', 'broken'])
      await mirror.request(`/git/${GIT_HOST}/git/acme/${name}.git/info/refs?service=git-upload-pack`)
  }
  await mirror.version('acme/old', '1.0.0')
  for (const version of ['1.0.0', '1.0.1']) await mirror.version('acme/forged', version)
  await mirror.archive('acme/tampered', '1.0.0', 'linux_amd64').catch(() => undefined)
  // The provider `acme/net` has a part of the module's address.
  for (const provider of ['acme/down', 'acme/secret', 'acme/net']) await mirror.index(provider)
  await mirror.index('acme/fine', withTestToken('old'))
  for (const path of ['net/aws/1.0.0/download', 'absent/aws/versions'])
    await mirror.request(`/v1/modules/${HOST}/acme/${path}`)
  operator = await signInToConsole(mirror, getTestToken('oncall'))
}, 120_000)
afterAll(() => opened.disposeAsync())

describe('searching the console for an error', () => {
  test.each([
    [/forged/, ['acme/forged 1.0.0 SIGNATURE_INVALID']],
    [/tampered/, ['acme/tampered 1.0.0 CHECKSUM_MISMATCH']],
    [/down/, ['acme/down UPSTREAM_STATUS']],
    [/secret/, ['acme/secret PROVIDER_NOT_FOUND']],
    [/sealed/, ['acme/fine NOT_CACHED']],
    [/revoked/, ['Access TOKEN_REVOKED']],
    [/module 500/, ['acme/net/aws 1.0.0 UPSTREAM_STATUS']],
    [/tofu module absent/, ['acme/absent/aws MODULE_NOT_FOUND']],
    ...(HAS_GIT ? [[/git 500/, ['acme/broken UPSTREAM_STATUS']] as [RegExp, string[]]] : []),
  ])('the output of %s leads to its rejection, however it is pasted', async (failure, expected) => {
    const outputs = Object.entries(PRINTED).filter(([name]) => failure.test(name))
    expect(outputs).not.toEqual([])
    for (const [name, printed] of outputs)
      for (const [way, paste] of Object.entries(PASTES))
        expect(await findRejections(paste(printed)), `${name}, ${way}`).toEqual(expected)
  })

  test.each([
    ['tofu mirror forged', 'SIGNATURE_INVALID'],
    ['terraform host tampered', 'CHECKSUM_MISMATCH'],
    ['terraform module 500', 'acme/net/aws 1.0.0'],
    ['terraform module absent', 'acme/absent/aws'],
  ] as const)('each line of %s leads to a list with the rejection', async (name, expected) => {
    const lines = getOutput(name).split('\n')
    for (const line of lines) expect((await search(line || '╵')).text, line).toContain(expected)
  })

  test.each(['SIGNATURE_INVALID', 'signature_invalid', '(SIGNATURE_INVALID:'])('%s finds that code', async (code) => {
    const items = ['acme/forged 1.0.0', 'acme/forged 1.0.1', 'acme/old 1.0.0']
    expect(await findRejections(code)).toEqual(items.map((item) => `${item} SIGNATURE_INVALID`))
  })

  test('an error without a match says so, and is not repeated, because it may contain a token', async () => {
    const { html, text } = await search(`Error: Get "https://mirror.test/t/${getTestToken('old')}/v1/": EOF`)
    expect(text).toMatch(/The error is not recognized .* Other rejections They may be unrelated/)
    expect(html).not.toContain('planted')
  })

  test.each([
    ['in a path', `https://mirror.test/t/${getTestToken('old')}/providers/${HOST}/acme/down/index.json`],
    ['in a URL', `https://ci:${getTestToken('old')}@mirror.test/providers/${HOST}/acme/down/index.json`],
    ['in a long log', `TOKEN=${getTestToken('old')} ${'step done '.repeat(4_000)} Error: ${HOST}/acme/down: 502`],
  ])('a token %s does not reach the URL of the results, which browsers and proxies record', async (_, pasted) => {
    expect((await search(pasted)).url).not.toContain(getTestToken('old'))
    expect(await findRejections(pasted)).toEqual(['acme/down UPSTREAM_STATUS'])
  })

  test.each([
    'https://host.test/a.zip?token=SECRET',
    's3::https://host.test/a.zip?aws_access_key_secret=SECRET',
    'git::ssh://git@host.test/acme/net.git?sshkey=SECRET',
    'https://ci:ab/SECRET@host.test/x.git',
    'oauth2:SECRET@host.test/x.git',
    'TF_TOKEN_mirror=SECRET',
    'Authorization: Bearer SECRET',
    'Authorization Bearer SECRET',
    `SECRET${'a-_1'.repeat(8)}`,
    `SECRET${'漢'.repeat(250)}`,
  ])('nothing of %s that could be a secret is repeated', async (pasted) => {
    const { status, url, html } = await search(pasted)
    expect([status, `${url} ${html}`.includes('SECRET')]).toEqual([200, false])
  })

  test('a token in the form of a request ID does not reach the URL', async () => {
    const token = '6f1d2c3b-aaaa-4bbb-8ccc-1234567890ab'
    expect((await search(`export TOKEN=${token} ${getOutput('tofu host down')}`)).url).not.toContain(token)
  })

  test('an error is found before a long end of its log', async () => {
    const log = getOutput('tofu host down') + 'cleaning up\n'.repeat(6_000)
    expect(await findRejections(log)).toEqual(['acme/down UPSTREAM_STATUS'])
  })

  test('a request ID does not hide the errors about other items', async () => {
    const { request_id: id } = (await mirror.index('acme/gone')).json()
    const pasted = `${getOutput('terraform host tampered')} (PROVIDER_NOT_FOUND, request ${id})`
    expect((await search(pasted)).text).toMatch(/acme\/gone .* Cause .*acme\/tampered 1.0.0 .*CHECKSUM_MISMATCH/)
  })

  test('the message of a sidecar leads to the rejection at its parent, which does not know its request ID', async () => {
    await using sidecar = await startSidecarOf(mirror, HOST)
    const { error, code, request_id: id } = (await sidecar.index(`${HOST}/acme/missing`)).json()
    expect(error).toMatch(/give the operator this message$/)
    expect(await findRejections(`${error} (${code}, request ${id})`)).toEqual(['acme/missing PROVIDER_NOT_FOUND'])
    expect((await search(id)).text).toContain('a sidecar has IDs of its own. Paste the whole error')
  })

  test.runIf(HAS_GIT)('a git source is explained with its ref, typed or in an error', async () => {
    const source = `git::https://${GIT_HOST}/git/acme/dns.git`
    const [, link = ''] = /href="(item\?[^"]*)"/.exec((await search(getOutput('terraform git ref'))).html) ?? []
    for (const page of [
      await search(`${source}?ref=v9.9.9`),
      await search(`${source} v9.9.9`),
      await operator.open(link),
    ])
      expect(page.text).toMatch(/dns v9\.9\.9 .*No such tag, branch or commit is cached/)
    expect((await search(`${source}//modules/zone?ref=v1.0.0`)).text).toContain('Clients get commit')
  })

  test('an address is found among any other text, and no other address is', () => {
    const known = [`${HOST}/acme/net`, `${HOST}/acme/net/aws`, `${GIT_HOST}/acme/net`, `git::https://${HOST}/acme/dns`]
    const noise = fc.string({ unit: fc.constantFrom(...'│ \n"[0m%/:.@?é\u001b') })
    const isFound = (address: string, before: string, after: string) =>
      parseClientErrors(`${before} ${address}: ${after}`, {
        addresses: known,
        hosts: [],
        knownErrors: [],
      })[0]?.addresses.join() === address
    fc.assert(fc.property(fc.constantFrom(...known), noise, noise, isFound), { seed: 1, numRuns: 500 })
  })
})
