import { expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'

const TF = 'registry.terraform.io'
const shared = { bucket: 'mirror', key: 'k'.repeat(32) }

function load(hosts: unknown, more: object = {}) {
  const adjust = () => ({ mode: 'sealed', transparent: { hosts }, ...more })
  return loadConfig({ skipsFile: true, adjust, set: [], cwd: '/', env: {} })
}

test.each([
  [undefined, {}, /transparent.hosts/],
  [[], {}, /name at least one host/],
  ['*.example.com', { origins: ['*.example.com'] }, /wildcard/],
  ['a.example.com:8443', { origins: ['a.example.com:8443'] }, /only hosts on port 443/],
  [`https://${TF}`, {}, /without https/],
  ['10.1.2.3', { git: { '10.1.2.3': { include: ['**'] } } }, /not a host name/],
  ['app.terraform.io', {}, /does not serve app.terraform.io; add it to "origins" or "git"/],
  ['constructor', {}, /does not serve/],
  ['releases.hashicorp.com', {}, /add "programs: {}"/],
  [TF, { origins: ['a.example.com'] }, /does not serve/],
  [TF, { mode: 'online' }, /needs parent, seed or "mode: sealed"/],
  [TF, { auth: { tokens: { ci: { sha256: 'a'.repeat(64) } } } }, /cannot be combined with auth/],
  [TF, { listen: { tls: { certFile: 'a', keyFile: 'b', clientCaFile: 'c' } } }, /with listen.tls.clientCaFile/],
  [TF, { mode: 'online', parent: { url: `https://${TF.toUpperCase()}.:8443/` } }, /the host of parent.url/],
  [TF, { shared }, /each replica would have its own CA/],
])('transparent.hosts %j with %j is rejected with a specific error', async (hosts, more, message) => {
  await expect(load(hosts, more)).rejects.toThrow(message)
})

test.each([
  [[`${TF.toUpperCase()}.`, `${TF}:443`], {}, [TF]],
  [TF, { mode: 'online', seed: '/seed' }, [TF]],
  [TF, { mode: 'online', parent: { url: 'https://mirror.example.com/' } }, [TF]],
  ['a.example.com', { origins: ['*.example.com'] }, ['a.example.com']],
  ['github.com', { git: { 'github.com': { include: ['acme/*'] } } }, ['github.com']],
  ['www.hashicorp.com', { programs: {} }, ['www.hashicorp.com']],
])('transparent.hosts %j with %j is served on loopback port 443', async (hosts, more, parsed) => {
  const listen = { host: '127.0.0.1', port: 443, tls: 'auto' }
  expect((await load(hosts, more)).transparent).toEqual({ hosts: parsed, listen })
})
