import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startMirror, type TestMirror } from '../../fixtures/mirror-fixture.ts'
import { startOrigin, type TestOrigin } from '../../fixtures/origin/origin.ts'
import { CURRENT_PLATFORM, createWorkspace, formatHostBlock, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { createTempGpgKeyring, hasGpg } from './gpg-fixture.ts'
import type { SignatureCase } from './signature-case.ts'
import { keyFormatCases, multipleSignerCases, realKeyCases, signatureFormatCases } from './signature-format-cases.ts'
import {
  gpgSignatureCases,
  keyRevocationCases,
  keyValidityPeriodCases,
  signatureAlgorithmCases,
} from './signature-key-cases.ts'

const HOST = 'registry.example.test'
const gpg = hasGpg ? await createTempGpgKeyring() : undefined
const groups: [string, SignatureCase[]][] = [
  ['algorithms', [...(await signatureAlgorithmCases()), ...(gpg === undefined ? [] : gpgSignatureCases(gpg))]],
  ['revocations', await keyRevocationCases()],
  ['times and sub-keys', await keyValidityPeriodCases()],
  ['several keys and signatures', await multipleSignerCases()],
  ['signature formats', await signatureFormatCases()],
  ['key formats', await keyFormatCases()],
  ['real keys', await realKeyCases()],
]
const cases = groups.flatMap(([, each]) => each)

function mirrorAccepts({ client, weDifferBecause }: SignatureCase): boolean {
  return (client === 'accepts') === (weDifferBecause === undefined)
}

function titleOf(each: SignatureCase): string {
  const clientResult = `terraform's signature check ${each.client === 'accepts' ? 'accepts' : 'rejects'} ${each.name}`
  if (each.weDifferBecause === undefined) return `${clientResult}, and so does the mirror`
  return `${clientResult}, but the mirror ${mirrorAccepts(each) ? 'accepts' : 'rejects'} it because ${each.weDifferBecause}`
}

function providerOf(each: SignatureCase): string {
  return `case-${cases.indexOf(each)}`
}

describe.skipIf(terraformAvailable() === undefined)('signature verification compared with the real terraform', () => {
  let origin: TestOrigin
  let mirror: TestMirror
  let installed: readonly string[]
  let output: string

  beforeAll(async () => {
    origin = await startOrigin()
    for (const each of cases) {
      const { signers, listed: listedKeys = signers } = each
      const platforms = [CURRENT_PLATFORM]
      const release = { version: '1.0.0', platforms, key: signers, listedKeys }
      await origin.publish({ provider: `acme/${providerOf(each)}`, ...release })
    }
    // One run covers all cases, because a rejected provider does not stop the others.
    await using terraform = await createWorkspace({
      providers: Object.fromEntries(
        cases.map((each) => [providerOf(each), { source: `${HOST}/acme/${providerOf(each)}` }]),
      ),
      cliConfig: formatHostBlock(HOST, origin.services()),
      caPem: origin.caPem,
    })
    output = (await terraform.run(['init'])).output
    installed = await terraform.installed()
    mirror = await startMirror({ origin })
  }, 180_000)

  afterAll(async () => {
    await mirror?.[Symbol.asyncDispose]()
    await origin?.[Symbol.asyncDispose]()
    await gpg?.[Symbol.asyncDispose]()
  })

  function expectClient(each: SignatureCase): void {
    const address = `${HOST}/acme/${providerOf(each)}`
    const rejected = output.includes(`Error while installing ${address} v1.0.0: `)
    expect([rejected, installed.includes(`${address}/1.0.0/${CURRENT_PLATFORM}`)], output).toEqual(
      each.client === 'accepts' ? [false, true] : [true, false],
    )
  }

  // Real keys are public data that may be missing.
  describe.each(groups.filter(([, group]) => group.length > 0))('%s', (_, group) => {
    it.each(group.map((each) => [titleOf(each), each] as const))('%s', async (_title, each) => {
      expectClient(each)
      const response = await mirror.version(`acme/${providerOf(each)}`, '1.0.0')
      if (!mirrorAccepts(each)) {
        expect([response.status, response.json().code]).toEqual([502, each.code ?? 'SIGNATURE_INVALID'])
        return
      }
      expect([response.status, response.body.toString()]).toEqual([200, expect.stringContaining('zh:')])
      const isWeak = mirror.logLines.some(({ msg }) => {
        const text = String(msg)
        return text.startsWith('weak signature') && text.includes(`/acme/${providerOf(each)}/`)
      })
      expect(isWeak).toBe(each.weak === true)
    })
  })
})
