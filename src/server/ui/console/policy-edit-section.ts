import { html } from 'hono/html'
import type { PolicyEdit, ProposedPolicyEdits } from '../../operations/access-rules/policy-edits.ts'
import { type HtmlMarkup, renderCodeBlock } from '../code-block.ts'
import { type HtmlContent, renderSection } from '../elements.ts'
import type { ConsoleItem } from './console-item.ts'
import type { ConsolePageContext } from './console-page.ts'

/** Shows the YAML that bans a version or releases it early. Empty if there is nothing to paste. */
export async function renderPolicyEditSection(
  { operations }: ConsolePageContext,
  { address, version }: ConsoleItem,
): Promise<HtmlContent> {
  const edits = version && (await operations.accessRules.proposeEdits(address, version))
  if (edits === undefined || (edits.ban === 'exists' && edits.releases.length === 0)) return false
  const content = html`${edits.releases.map((edit) => showEdit('To release this version early', edit))}${showBan(edits.ban)}
${!edits.isBanEnforced && html`<p class="notice">A ban has no effect while the global policy has <code>enforce: false</code>.</p>`}
<p class="note">Match the indentation of your file. In a setting with braces, separate the entries with commas. After the mirror has reloaded its configuration, this page shows the effect.</p>`
  return renderSection('Change the policy', 'Edit the configuration file.', content)
}

function showBan(ban: ProposedPolicyEdits['ban']): HtmlMarkup {
  if (ban === 'exists') return html`<p>The global policy or an import bans this version already.</p>`
  if (ban === 'inexpressible')
    return html`<p>A constraint cannot name a version with more than three numbers. To ban it, limit the module to a range in <code>policy.versions</code>.</p>`
  const notes = [
    ban.entries[0]?.startsWith('"*') &&
      html`The <code>*</code> covers every registry, including those of Terraform and OpenTofu. `,
    ban.hidesPreReleases && 'Like any constraint, this one also hides all pre-releases of the item.',
  ]
  return html`${showEdit('To ban this version', ban)}${notes.some(Boolean) && html`<p class="note">${notes}</p>`}`
}

/** Leaves out the keys that the file has, so that the text can be pasted as it is. */
function showEdit(purpose: string, { path, existing, entries, replaces }: PolicyEdit): HtmlMarkup {
  const indent = (depth: number) => '  '.repeat(depth)
  const keys = path.map((key, depth) => `${indent(depth)}${key}:`).slice(existing)
  const location = existing === 0 ? 'at the top level' : `under ${path.slice(0, existing).join('.')}`
  return renderCodeBlock({
    caption: `${purpose}, ${replaces ? 'replace the entry that has this key' : 'add this'} ${location}`,
    code: [...keys, ...entries.map((entry) => indent(path.length) + entry)].join('\n'),
  })
}
