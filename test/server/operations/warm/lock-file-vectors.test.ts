import { existsSync } from 'node:fs'
import { expect, it } from 'vitest'
import {
  describeLockFileMismatch,
  findLockFileMismatch,
} from '../../../../src/server/operations/warm/lock-comparison.ts'
import { parseWarmRequest } from '../../../../src/server/operations/warm/warm-request-parser.ts'
import { parseHostname } from '../../../../src/terraform/protocol/hostname.ts'
import {
  type PackageHash,
  parsePackageHash,
  parseSha256,
  parseSha256OrThrow,
} from '../../../../src/terraform/protocol/package-hash.ts'
import { formatProviderAddress } from '../../../../src/terraform/protocol/provider-address.ts'
import {
  describeWithTestVectors,
  readJsonTestVector,
  readTestVector,
  TEST_VECTORS_DIRECTORY,
} from '../../../terraform/protocol/vectors.ts'
import { captureRejection } from '../../mirror/parts-fixture.ts'
import { buildWarmJobRequest, createWarmFixture, runWarmDryRun } from './warm-fixture.ts'

/**
 * Real-world lock files, each with its result in Terraform 1.11.4. A file that Terraform loads must be planned exactly.
 * A file that it rejects must be rejected with a line and reason.
 */

interface ReferenceResult {
  readonly file: string
  readonly rc: number
}

/** The body of a skipped suite runs too. */
function readReferenceResults(): ReferenceResult[] {
  if (!existsSync(TEST_VECTORS_DIRECTORY)) return []
  return (readJsonTestVector('lockfiles/REFERENCE-VERDICTS.json') as { results: ReferenceResult[] }).results
}

/** An independent line-based parser, which works only for valid lock files as Terraform formats them. */
function readByLines(text: string): { name: string; version: string; hashes: string[] }[] {
  const providers: { name: string; version: string; hashes: string[] }[] = []
  let inModule = false
  for (const line of text.split(/\r?\n/)) {
    const [, type, label = ''] = /^(\w+) "(.*)" \{/.exec(line) ?? []
    if (type !== undefined) inModule = type === 'module'
    if (type === 'provider') providers.push({ name: label, version: '', hashes: [] })
    const provider = providers.at(-1)
    if (provider === undefined || inModule) continue
    provider.version = /^ +version *= *"(.*)"/.exec(line)?.[1] ?? provider.version
    for (const [, hash = ''] of line.matchAll(/"(\w+:[^"]*)"/g)) provider.hashes.push(hash)
  }
  return providers
}

const ORIGIN = parseHostname('registry.terraform.io')
const NO_DIGEST = parseSha256OrThrow('0'.repeat(64))
const everything = { id: 'test', allowsOrigin: () => true }
const referenceResults = readReferenceResults()

describeWithTestVectors('real lock files', () => {
  it.each(referenceResults.filter(({ rc }) => rc === 0))(
    'a dry run of $file plans exactly its providers and versions',
    async ({ file }) => {
      const text = readTestVector(`lockfiles/${file}`)
      const { outcomes } = await runWarmDryRun(createWarmFixture({ view: everything }), {
        lockFiles: [text],
        platforms: ['linux_amd64'],
      })
      const names = readByLines(text).map(({ name, version }) => `${name} ${version} linux_amd64`)
      expect(Object.keys(outcomes).sort()).toEqual(names.sort())
    },
  )

  it.each(referenceResults.filter(({ rc }) => rc === 0))(
    'the lock file $file accepts exactly the hashes that it lists',
    async ({ file }) => {
      const text = readTestVector(`lockfiles/${file}`)
      const { locked } = await parseWarmRequest(
        buildWarmJobRequest({ lockFiles: [text] }),
        ORIGIN,
        AbortSignal.timeout(20_000),
      )
      const byLines = readByLines(text)
      expect(locked.map(({ address }) => formatProviderAddress(address))).toEqual(byLines.map(({ name }) => name))
      for (const [n, { hashes }] of locked.entries()) {
        const expected = [...new Set(byLines[n]?.hashes)]
        expect([...hashes].sort()).toEqual(expected.sort())
        for (const hash of expected) {
          if (parsePackageHash(hash) === undefined) continue
          const digest = parseSha256(hash.replace(/^zh:/, '')) ?? NO_DIGEST
          const all = async () => [`zh:${digest}`, hash] as PackageHash[]
          expect(await findLockFileMismatch([{ hashes }], digest, all)).toBeUndefined()
        }
        const known = expected.filter((hash) => /^(zh|h1):/.test(hash))
        const other = await findLockFileMismatch([{ hashes }], NO_DIGEST, async () => [
          `zh:${NO_DIGEST}` as PackageHash,
        ])
        // Clients ignore unknown hash schemes, and accept any archive if no hash remains.
        if (known.length === 0) expect(other).toBeUndefined()
        else expect(other && describeLockFileMismatch(other)).toContain(known[0])
      }
    },
  )

  it.each(referenceResults.filter(({ rc }) => rc !== 0))(
    'rejects the invalid lock file $file with a line and reason',
    async ({ file }) => {
      const { warm } = createWarmFixture({ view: everything })
      const plan = warm.plan(
        buildWarmJobRequest({ lockFiles: [readTestVector(`lockfiles/${file}`)] }),
        AbortSignal.timeout(20_000),
      )
      expect(await captureRejection(plan)).toMatchObject({
        code: 'CONFIGURATION_FILE_INVALID',
        fields: { file: '.terraform.lock.hcl', line: expect.any(Number), reason: expect.stringMatching(/.{10}/) },
      })
    },
  )
})
