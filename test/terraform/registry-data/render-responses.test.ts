import { expect, test } from 'vitest'
import { describeWithTestVectors } from '../protocol/vectors.ts'
import {
  listDataSetFiles,
  readDataSetFile,
  readDataSetProvider,
  readDataSetProviderFile,
  readDataSetSigningKeys,
} from './data-set.ts'
import { renderProviderDownloadJson, renderProviderVersionsJson, toGpgPublicKeyEntry } from './render-responses.ts'

const DERIVED_DIRECTORY = 'v1-derived/v1/providers/'

describeWithTestVectors('the responses of the fake provider registry', () => {
  const derived = listDataSetFiles(DERIVED_DIRECTORY).map((file) => file.slice(DERIVED_DIRECTORY.length))
  test('the data set has 8 version lists and 7 download responses to compare with', () => {
    expect(derived.filter((path) => path.endsWith('/versions'))).toHaveLength(8)
    expect(derived.filter((path) => path.includes('/download/'))).toHaveLength(7)
  })

  test.each(derived)('the fake registry renders %s exactly as registry.opentofu.org does', async (path) => {
    const [namespace, type, version, , os, arch] = path.split('/')
    const name = `${namespace}/${type}`
    if (version === 'versions') {
      expect(renderProviderVersionsJson(readDataSetProvider(name))).toBe(readDataSetFile(DERIVED_DIRECTORY + path))
      return
    }
    const entry = readDataSetProvider(name).versions.find((each) => each.version === version)
    const target = entry?.targets.find((each) => each.os === os && each.arch === arch)
    if (entry === undefined || target === undefined) throw new Error(`${path} is not in the slice`)
    const keys = await Promise.all(readDataSetSigningKeys(name).map(toGpgPublicKeyEntry))
    expect(renderProviderDownloadJson(entry, target, keys)).toBe(readDataSetFile(DERIVED_DIRECTORY + path))
  })

  test("the fake registry renders `packages` as OpenTofu's protocol documentation shows it", () => {
    const [entry] = readDataSetProviderFile('providers-2026-format/hashicorp-waypoint.json').versions
    const [target] = entry?.targets ?? []
    if (entry === undefined || target === undefined) throw new Error('an empty file')
    const rendered = JSON.parse(renderProviderDownloadJson(entry, target, []))
    const documented = JSON.parse(
      readDataSetFile('../responses/registry.opentofu.org/docs_download_with_packages.json'),
    )
    expect(Object.keys(rendered)).toEqual(Object.keys(documented))
    const shape = (document: typeof rendered) => Object.entries(Object.values(document.packages)[0] as object)
    expect(shape(rendered).map(([key, value]) => [key, typeof value])).toEqual(
      shape(documented).map(([key, value]) => [key, typeof value]),
    )
    expect(Object.keys(rendered.packages)).toHaveLength(entry.targets.length)
  })
})
