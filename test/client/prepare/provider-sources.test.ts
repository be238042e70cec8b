import { mkdir, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import type { ParsedInitCommand } from '../../../src/client/prepare/init-command.ts'
import { ProviderInstallationSources } from '../../../src/client/prepare/provider-sources.ts'
import { TempSourceDirectory } from '../../fixtures/temp-source-directory.ts'

const UNPACKED = 'acme/own/1.0.0/linux_amd64/terraform-provider-own'

test.each([
  [`terraform.local/${UNPACKED}`, true],
  [`local/${UNPACKED}`, true],
  [`localhost:8443/${UNPACKED}`, true],
  ['local/acme/own/terraform-provider-own_1.0.0_linux_amd64.zip', true],
  ['terraform-credentials-acme', false],
  ['linux_amd64/terraform-credentials-acme', false],
])('the plugin %s, also behind a link, turns off the faster init: %s', async (path, isProvider) => {
  await using root = await TempSourceDirectory.create()
  await root.write({ [`plain/terraform.d/plugins/${path}`]: '' })
  const [top = ''] = path.split('/')
  const link = join(root.path, 'linked/terraform.d/plugins', top)
  await mkdir(dirname(link), { recursive: true })
  await symlink(join(root.path, 'plain/terraform.d/plugins', top), link)

  for (const name of ['plain', 'linked']) {
    const init = { client: 'terraform', directory: join(root.path, name), hasOnlySafeOptions: true }
    const sources = new ProviderInstallationSources(init as ParsedInitCommand, '', { url: '', origins: [] })
    const expected = isProvider ? `${init.directory}/terraform.d/plugins contains providers` : undefined
    expect(sources.findBlocker({ XDG_DATA_DIRS: root.path })).toBe(expected)
  }
})
