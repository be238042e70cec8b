import { expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'

const HTTP = 'url: "http://localhost:9000"'
const HTTPS = 'url: "https://localhost:9000"'
const origin = (settings: string, host = 'a.example') => `origins: { "${host}": { ${settings} } }\n`
const load = (yaml: string) =>
  loadConfig({ file: 'config.yaml', read: async () => Buffer.from(yaml), set: [], cwd: '/', env: {} })

test.each([
  [origin(HTTP, '*.a.example'), 'not to a pattern'],
  [origin(`${HTTP}, address: "localhost:1"`), 'cannot be combined with address'],
  [origin(`${HTTP}, filesystem: ./own`), 'cannot be combined with filesystem'],
  [origin(`${HTTP}, networkMirror: "http://b.example"`), 'cannot be combined with networkMirror'],
  [origin(`${HTTP}, token: t`), 'set allowHttp: true'],
  [`${origin(HTTP)}hosts: { "localhost:9000": { token: t } }`, 'set allowHttp: true'],
  [`${origin('url: "http://B.example"')}hosts: { "b.example:80": { basic: "u:p" } }`, 'set allowHttp: true'],
  [origin(`${HTTP}, services: { modules.v1: "http://localhost:9001" }`), 'allowHttp: true'],
  [origin(`${HTTPS}, token: t`, 'registry.terraform.io'), 'use services'],
  [origin(`${HTTP}, token: t, allowHttp: true`, 'Registry.OpenTofu.org:443'), 'use services'],
  [origin('url: "http://u:p@localhost"'), 'without user'],
  [origin('url: "http://localhost#"'), 'remove the ? or #'],
  [origin('url: "http://localhost/path?"'), 'remove the ? or #'],
  [origin('url: "http://0.0.0.0:9000"'), 'use localhost'],
  [origin('url: "http://[::]:9000"'), 'use localhost'],
  [origin('url: "localhost:9000"'), 'expected an absolute https or http URL'],
])('url is rejected in %j', async (yaml, message) => {
  await expect(load(yaml)).rejects.toThrow(message)
})

test.each([
  origin(`${HTTPS}, token: t`),
  origin(`${HTTP}, token: t, allowHttp: true`),
  origin(`${HTTP}, services: { modules.v1: "http://localhost:9000/modules" }`),
  `${origin(HTTP)}hosts: { localhost: { token: t }, "localhost:9000": { caFile: ca.pem } }`,
])('url is accepted in %j', async (yaml) => {
  expect((await load(yaml)).origins['a.example']?.url).toMatch(/:9000\/$/)
})

test.each([
  'upstream: http://localhost:9000',
  `upstream: { ${HTTP} }`,
  'registry: http://localhost:9000',
  'origins: http://localhost:9000',
  'origins: ["http://localhost:9000"]',
  `origins: [{ name: a.example, ${HTTP} }]`,
  'origins: { a.example: "http://localhost:9000" }',
  origin('address: "http://localhost:9000"'),
])('the error for the guess %j shows where the URL goes', async (yaml) => {
  await expect(load(yaml)).rejects.toThrow('origins: { registry.acme.example: { url: ')
})

test('an unknown key of an origin leads to url', async () => {
  await expect(load(origin('endpoint: x'))).rejects.toThrow('the valid keys here are url, token,')
})
