import { expect, test } from 'vitest'
import { redactUrl } from '../../src/base/redaction.ts'

test.each([
  'https://releases.hashicorp.com/terraform-provider-google-beta/6.14.1/terraform-provider-google-beta_6.14.1_darwin_arm64.zip',
  'https://github.com/internationalbusinessmachines/terraform-provider-ibm/releases/download/v1.0.0-beta1/x_SHA256SUMS.72D7468F.sig',
  'https://registry.example:8443/v1/providers/acme/widget/0.0.0-20240101120000-abcdef123456/download/linux/amd64',
  'https://files.example/0b7c7f5e-3d0a-4f2e-9d55-8a4c52c1f0aa/widget.zip',
])('redactUrl leaves %s unchanged', (url) => {
  expect(redactUrl(url)).toBe(url)
})

test.each([
  ['https://user:secret@files.example/widget.zip?token=secret#secret', 'https://files.example/widget.zip'],
  ['https://archive.example/v1/object/dmF1bHQ6djE6cGF0aCBzZWNyZXQ', 'https://archive.example/v1/object/…'],
  ['https://files.example/s/8f14e45fceea167a5a36dedd4bea2543/widget.zip', 'https://files.example/s/…/widget.zip'],
  [
    'https://files.example/eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.TJVA95-OrM_7E2cB/a.zip',
    'https://files.example/…/a.zip',
  ],
  [`https://files.example/${'a'.repeat(200)}/a.zip`, 'https://files.example/…/a.zip'],
  ['https://mirror.example/tf/t/correct-horse-battery-staple/releases/a', 'https://mirror.example/tf/t/…/releases/a'],
  ['https://[', '(invalid URL)'],
])('redactUrl removes the secrets from %s', (url, shown) => {
  expect(redactUrl(url)).toBe(shown)
})
