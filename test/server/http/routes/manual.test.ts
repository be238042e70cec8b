import { expect, test } from 'vitest'
import { InstalledManual, resolveMovedManualPage } from '../../../../src/server/http/routes/manual.ts'
import { renderMarkdown } from '../../../../src/server/ui/markdown.ts'

/** The pages that mirrors have served below `/docs/`. People link to them, so names are only ever added here. */
const PUBLISHED = `
  README access admin-api air-gapped architecture backup browsing ci client-behavior client-configuration commands
  company-setup comparison compatibility configuration console dependencies doctor errors exec fleet gateway git
  git-hosts git-sandbox glossary high-availability image in-house install kubernetes limits lock login modules
  monitoring offline-package operations performance performance-figures policies prefetch protocols
  provider-registry-door quick-start releasing security troubleshooting warming adr/0001-node-24-from-npm
  adr/0002-release-is-the-unit-of-evidence adr/0003-own-version-order adr/0003-versions-by-semver
  adr/0004-own-redirects-and-retries adr/0005-verified-delivery-first adr/0006-name-constraints-and-host-names
  adr/0007-one-bundle adr/0008-modules-are-packed-by-plain-javascript adr/0009-known-requests-before-the-http-server
  adr/0010-hcl-by-tree-sitter adr/0010-own-hcl-reader adr/0011-inventory-in-memory adr/0012-what-is-evicted-and-when
  adr/0013-jobs-are-journals adr/0014-an-admin-api-of-its-own adr/0015-an-import-is-another-way-to-ask
  adr/0016-who-asks-comes-first adr/0017-a-gateway-without-a-leader adr/0018-a-bucket-behind-the-folders
  adr/0019-git-refs-move-last adr/0020-memory-of-downloads adr/0021-a-launcher-starts-git programs
  adr/0022-built-in-mirror-instances laptop origins other-tools cache moving real-names sidecar sidecar-recipes upgrade`
  .trim()
  .split(/\s+/)
  .map((name) => `docs/${name}.md`)

const manual = await InstalledManual.open(new URL('../../../../', import.meta.url))

test.each(PUBLISHED)('the published manual URL %s still leads to an existing page and section', async (path) => {
  const text = (await manual.read(path))?.toString() ?? ''
  expect(text).toMatch(/^# /)
  const [, section] = resolveMovedManualPage(path).split('#')
  if (section === undefined) return
  const { headings } = renderMarkdown(text, { isServed: () => true, topLevel: 1, idPrefix: '' })
  expect(headings.map(({ id }) => id)).toContain(section)
})

/** Released alerts link to these sections of `monitoring.md`. */
const ALERTS = `
  auditfails certificateexpires damagedblobs disknearlyfull down evictsallthetime jobsfail notready originfailing
  originkeyexpires releasechanged reloadfailed servererrors staleanswers storagefull tokensrefused verificationrefused`

/** A server cannot redirect a fragment, so a section that moves leaves an anchor beside a link to its new place. */
const PUBLISHED_SECTIONS = {
  'admin-api': ['warm'],
  'air-gapped': ['what-warm-reads', 'what-is-not-covered', 'pin-sets'],
  cache: ['warming-and-prefetching'],
  'client-configuration': ['choose-a-setup'],
  monitoring: Array.from(ALERTS.matchAll(/\w+/g), ([name]) => `terramirror${name}`),
  sidecar: ['kustomize-and-compose', 'gitlab-runner-and-actions-runner-controller', 'atlantis'],
}

test.each(Object.entries(PUBLISHED_SECTIONS))('published links to sections of %s still work', async (page, ids) => {
  const text = String(await manual.read(`docs/${page}.md`))
  const { html } = renderMarkdown(text, { isServed: () => true, topLevel: 1, idPrefix: '' })
  expect(ids.filter((id) => !html.includes(` id="${id}"`))).toEqual([])
})
