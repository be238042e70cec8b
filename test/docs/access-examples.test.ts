import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { loadConfig } from '../../src/config/load.ts'
import { getApplicablePolicies } from '../../src/server/access/policies.ts'
import { isOriginVisibleUnderPolicies } from '../../src/server/policy/visible-origin.ts'
import { readDocsCodeBlocks } from './guide.ts'

const pages = ['../README.md', ...readdirSync(new URL('../../docs', import.meta.url))]
const examples = pages
  .filter((page) => page.endsWith('.md'))
  .flatMap((page) => readDocsCodeBlocks(page, 'yaml').map((text, index) => ({ page, index, text })))
  .filter(({ text }) => /^ *(?:auth|policy|policies):/m.test(text))
  // The chart has the mirror's settings under `config`.
  .map(({ text, ...place }) => ({
    ...place,
    settings: { ...hostsOf(place.page), ...(parse(text).config ?? parse(text)) },
  }))

/** An example may rely on the origins that its own page sets up. */
function hostsOf(page: string): object {
  const block = readDocsCodeBlocks(page, 'yaml').find((text) => /^origins:/m.test(text))
  return block === undefined ? {} : { origins: parse(block).origins }
}

/** Leaves out `hosts`, whose secrets are in files. */
const load = ({ hosts: _, ...settings }: Record<string, unknown>) =>
  loadConfig({ skipsFile: true, adjust: () => settings, set: [], cwd: '/', env: {} })

test.each(examples)(
  'access example $index of $page has no warning, and is enforced for both clients',
  async ({ settings }) => {
    const config = await load(settings)
    expect(config.accessWarnings).toEqual([])
    expect(Object.keys(config.origins)).toEqual(
      expect.arrayContaining(['registry.terraform.io', 'registry.opentofu.org']),
    )
    for (const name of [undefined, ...Object.keys(config.policies)]) {
      const policies = getApplicablePolicies(config, name)
      expect(policies.filter(({ enforce }) => !enforce)).toEqual([])
      expect(isOriginVisibleUnderPolicies(policies, 'registry.opentofu.org')).toBe(
        isOriginVisibleUnderPolicies(policies, 'registry.terraform.io'),
      )
    }
  },
)

test.each(examples)('a person can be blocked in example $index of $page', async ({ settings }) => {
  const block = parse(readDocsCodeBlocks('access.md', 'yaml', 'Identities').join(''))
  const { policies } = settings
  const auth = settings.auth === 'off' ? undefined : settings.auth
  const [{ issuer, audience, keys }] = auth?.identities ?? block.auth.identities
  const claims = { sub: 'repo:acme/app:ref:refs/heads/main' }
  const first = { ...block.auth.identities[0], name: 'first', issuer, audience, claims, ...(keys && { keys }) }
  const identities = [first, ...(auth?.identities ?? [])]
  const blocked = { auth: { ...auth, identities }, policies: { ...policies, ...block.policies } }
  expect((await load({ ...settings, ...blocked })).accessWarnings).toEqual([])
})

test('no example sets strictAccess', () => {
  for (const page of pages.filter((name) => name.endsWith('.md')))
    expect(readDocsCodeBlocks(page, 'yaml').join(''), page).not.toContain('strictAccess')
})

test('every page that offers a token in a path warns that errors reveal it', () => {
  for (const page of pages.filter((name) => name.endsWith('.md'))) {
    const text = readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8')
    if (/\/t\/TOKEN|token in the path/.test(text)) expect(text, page).toMatch(/logs can reveal|^### Tokens in URLs/m)
  }
})
