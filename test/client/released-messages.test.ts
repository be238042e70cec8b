import { expect, test } from 'vitest'
import { AUDIENCE_OR_ISSUER_TYPO_MESSAGE, OIDC_NO_IDENTITY_MESSAGES } from '../../src/terraform/protocol/login.ts'
import { BANNED_BY_POLICY } from '../../src/terraform/protocol/missing-version.ts'

/* Mirrors of version 1.6 send these words without a subcode, and commands of that version look for them. */

test('the exec of 1.6 recognizes a ban by its words', () => {
  expect(BANNED_BY_POLICY).toBe('is banned by the policy of this mirror')
})

test('the login of 1.6 ranks a rejected token by its words', () => {
  expect(AUDIENCE_OR_ISSUER_TYPO_MESSAGE).toBe('its audience or issuer is spelled differently in auth.identities')
  expect(OIDC_NO_IDENTITY_MESSAGES).toEqual({
    claims: 'its claims match no identity',
    audience: 'it was issued for another audience',
    issuer: 'its issuer is not configured here',
  })
})
