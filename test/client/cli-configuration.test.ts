import { expect, test, vi } from 'vitest'
import { redirectCliConfiguration } from '../../src/client/exec/cli-configuration.ts'
import { formatHcl1 } from '../../src/terraform/hcl/hcl1-format.ts'

test('HCP Terraform keeps its other services even if its token is not in the CLI configuration', async () => {
  const settings = { url: 'http://127.0.0.1:1/', origins: ['app.terraform.io'] }
  // The result of an earlier discovery, because no test server can stand in for this host.
  const session = { settings, recall: async () => '{"tfe.v2": "/api/v2/"}', remember: async () => undefined }
  const redirection = { client: 'terraform', session, env: {}, warn: vi.fn() } as const
  expect(formatHcl1(await redirectCliConfiguration([], redirection))).toContain('"tfe.v2" = "/api/v2/"')
})
