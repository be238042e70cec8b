import { expect, test } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'
import { redactConfig } from '../../src/config/redact-config.ts'

const ACCOUNT_KEY = btoa('the key of the storage account')
const REQUIRED = [`shared.key=${'k'.repeat(32)}`, 'shared.bucket=mirror', 'shared.azure.account=acme']

function load(...settings: string[]) {
  return loadConfig({ set: [...REQUIRED, ...settings.map((setting) => `shared.${setting}`)], cwd: '/', env: {} })
}

test.each(['region=eu-west-1', 'addressingStyle=path', 'encryption=AES256', 'kmsKeyId=alias/mirror'])(
  'shared.%s is rejected on Azure',
  async (setting) => {
    await expect(load(setting)).rejects.toThrow(new RegExp(`${setting.split('=')[0]}.*only for S3`))
  },
)

test.each(['abc', 'a-b/Prod/eu.1/', `${'a'.repeat(63)}/b`])('%s is a container on Azure', async (bucket) => {
  expect((await load(`bucket=${bucket}`)).shared?.bucket).toBe(bucket)
})

test.each(['ab', 'ab/cd', 'a'.repeat(64), 'Mirror', 'a--b', 'abc-', 'a.b', 'a_b', 'abc/v1.', 'abc/v1./a', 'abc/a\\b'])(
  '%s is rejected on Azure, which would reject or alter it',
  async (bucket) => {
    await expect(load(`bucket=${bucket}`)).rejects.toThrow('CONTAINER/PREFIX')
  },
)

test('an account key and a managed identity exclude each other', async () => {
  await expect(load(`azure.key=${ACCOUNT_KEY}`, 'azure.managedIdentity=true')).rejects.toThrow('cannot be combined')
})

test('an account key may have spaces and line breaks around it', async () => {
  expect((await load(`azure.key= ${ACCOUNT_KEY} \r\n`)).shared?.azure?.key).toBe(ACCOUNT_KEY)
})

test("the fleet's key may end with a line break, as in a Secret that was made from a file", async () => {
  const [current, previous] = ['c'.repeat(32), 'p'.repeat(32)]
  expect((await load(`key=${current}\n`)).shared?.key).toEqual([current])
  expect((await load(`key=${JSON.stringify([`${current}\r\n`, `${previous}\n`])}`)).shared?.key).toEqual([
    current,
    previous,
  ])
  await expect(load(`key=${'k'.repeat(31)}\n`)).rejects.toThrow('at least 32 characters')
})

test('an account key is never shown, even inside a connection string', async () => {
  expect(JSON.stringify(redactConfig(await load(`azure.key=${ACCOUNT_KEY}`)))).not.toContain(ACCOUNT_KEY)
  for (const setting of ['azure.key', 'azure.account', 'azure', 'endpoint']) {
    const error = await load(`${setting}=AccountName=acme;AccountKey=${ACCOUNT_KEY}`).catch(String)
    expect(error).toContain(`shared.${setting}`)
    expect(error).not.toContain(ACCOUNT_KEY)
  }
})
