import { globSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, it } from 'vitest'
import { parse, stringify } from 'yaml'
import { DEPLOY_DIRECTORY, loadConfigText } from './kubernetes.ts'

const root = dirname(DEPLOY_DIRECTORY)
const read = (file: string) => readFileSync(join(root, file), 'utf8')
const files: string[] = JSON.parse(read('package.json')).files.filter((file: string) => file.endsWith('/config.yaml'))
files.push('config.example.yaml', 'packaging/files/image-config.yaml', ...globSync('example/*.yaml', { cwd: root }))

it.each(files)('%s loads without a warning about access, and sets neither auth nor strictAccess', async (file) => {
  const config = await loadConfigText(read(file), { TERRAMIRROR_SHARED_KEY: 'k'.repeat(64) })
  expect(config.accessWarnings).toEqual([])
  expect(read(file)).not.toMatch(/^(auth|strictAccess):/m)
})

it.each(files.filter((file) => /sidecar|real-names/.test(file)))('%s needs no auth for private items', async (file) => {
  const git = { 'git.example': { include: ['acme/*'], allowPrivateAddresses: true } }
  const { listen } = await loadConfigText(stringify({ ...parse(read(file)), git }))
  expect(listen.host).toBe('127.0.0.1')
})
