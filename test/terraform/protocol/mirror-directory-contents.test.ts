import fc from 'fast-check'
import { expect, test } from 'vitest'
import { MirrorDirectoryContents } from '../../../src/terraform/protocol/mirror-directory-contents.ts'

const PROVIDER = 'registry.example.test/acme/widget'
const VERSIONS = ['1.0.0', '1.1.0-rc1', '2.0.0+build']

test('a package is skipped exactly if the index lists its version, and its zip is missing', () => {
  const versions = fc.subarray(VERSIONS)
  const property = fc.property(versions, versions, versions, (indexed, listed, packed) => {
    const contents = new MirrorDirectoryContents()
    for (const version of listed) contents.addMetadata(`${PROVIDER}/${version}.json`, '{"archives":{"linux_arm":{}}}')
    const index = { versions: Object.fromEntries(indexed.map((version) => [version, {}])) }
    contents.addMetadata(`${PROVIDER}/index.json`, JSON.stringify(index))
    for (const version of packed)
      contents.addEntry(`${PROVIDER}/terraform-provider-widget_${version}_linux_arm.zip`, { isFile: true })
    const missing = indexed.filter((version) => !packed.includes(version))
    const formatLine = (version: string) => `${PROVIDER} ${version}${listed.includes(version) ? ' linux_arm' : ''}`
    expect(contents.listSkipped()).toEqual(missing.map(formatLine))
  })
  fc.assert(property, { seed: 1 })
})

test('metadata of any shape is read, and text that is no JSON object is reported', () => {
  const property = fc.property(fc.jsonValue(), fc.jsonValue(), (versions, archives) => {
    const contents = new MirrorDirectoryContents()
    contents.addMetadata(`${PROVIDER}/index.json`, JSON.stringify({ versions }))
    contents.addMetadata(`${PROVIDER}/1.0.0.json`, JSON.stringify({ archives }))
    contents.addMetadata(`${PROVIDER}/2.0.0.json`, JSON.stringify({ archives }).slice(0, -1))
    expect([contents.listSkipped(), contents.describeUnreadable()]).toEqual([
      [],
      expect.stringContaining('/2.0.0.json as JSON'),
    ])
  })
  fc.assert(property, { seed: 1 })
})
