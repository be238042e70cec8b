import { tmpdir } from 'node:os'
import { expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'

test.each([
  ['acme/net.git', /include.*without \.git/],
  ['GitHub.com/acme/*', /include.*without its host/],
])('the include pattern %s is rejected, because it can match no repository', async (pattern, message) => {
  const set = [`git={github.com: {include: ["${pattern}"]}}`]
  await expect(loadConfig({ set, cwd: tmpdir(), env: {} })).rejects.toThrow(message)
})

test.each([
  'url: "http://git.test/"',
  'url: "https://git.test/no-slash"',
  'url: "https://me:planted@git.test/"',
  'url: "ssh://-oProxyCommand@git.test/"',
  'url: "https://git.test:99999/"',
  'aliases: [{prefix: "https://me:planted@git.test/"}]',
  'aliases: [{prefix: "https://git.test"}]',
  'aliases: [{prefix: "https://$(id)/"}]',
  'aliases: [{prefix: "git@git.test:", path: scm}]',
])('the git host setting %s is rejected', async (setting) => {
  const set = [`git={git.test: {include: ["**"], ${setting}}}`]
  await expect(loadConfig({ set, cwd: tmpdir(), env: {} })).rejects.toThrow(/(?:url|aliases).*expected/)
})
