import { expect, test } from 'vitest'
import { AUDIENCE_OR_ISSUER_TYPO_MESSAGE, OIDC_NO_IDENTITY_MESSAGES } from '../../src/terraform/protocol/login.ts'
import { BANNED_BY_POLICY } from '../../src/terraform/protocol/missing-version.ts'

/* Released mirrors send these words without a code of their own, and released commands look for them. */

test('the words by which exec recognizes a ban never change', () => {
  expect(BANNED_BY_POLICY).toBe('is banned by the policy of this mirror')
})

test('the words by which login ranks a rejected token never change', () => {
  expect(AUDIENCE_OR_ISSUER_TYPO_MESSAGE).toBe('its audience or issuer is spelled differently in auth.identities')
  expect(OIDC_NO_IDENTITY_MESSAGES).toEqual({
    claims: 'its claims match no identity',
    audience: 'it was issued for another audience',
    issuer: 'its issuer is not configured here',
  })
})
