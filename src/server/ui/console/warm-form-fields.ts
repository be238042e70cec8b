import { html } from 'hono/html'
import { WarmRequest } from '../../../admin-api/warm.ts'
import { hasErrorCode, invalidRequestError, tryOrUndefined } from '../../../base/errors.ts'
import {
  addRequestPlatforms,
  parseWarmListWithLines,
  type WarmRequestItems,
} from '../../../terraform/protocol/warm-source.ts'
import { createInvalidRequestError, zodIssuesToRequestError } from '../../admin/request-problems.ts'
import { isFlattenedLockFile } from '../../operations/pin/lock-file-check.ts'
import { splitLockFiles } from '../../operations/warm/concatenated-lock-files.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { escapeLongText } from '../elements.ts'
import { type RadioGroup, renderRadioGroup } from '../radio-group.ts'
import { TERRAFORM_CLI_RADIO_GROUP } from '../setup-steps.ts'
import { type ConsolePageContext, renderPostForm } from './console-page.ts'

const PLATFORMS = ['linux_amd64', 'linux_arm64', 'darwin_arm64', 'darwin_amd64', 'windows_amd64']
/** Each value is a comma-separated list of clients, except `auto`, which leaves the choice to the mirror. */
const CLIENT_RADIO_GROUP: RadioGroup = {
  name: 'client',
  legend: 'Client',
  options: [
    { value: 'auto', label: 'Default' },
    ...TERRAFORM_CLI_RADIO_GROUP.options,
    { value: 'terraform,tofu', label: 'Both' },
  ],
}
const MAX_TEXT_LENGTH = 1_000_000
/** How errors name an entry of a request: `providers.1` or `body.providers[1].source`. */
const REQUEST_ENTRY = /\b(?:body\.)?(providers|modules)[.[](\d+)\]?(?:\.\w+)?(?=: )/g

/** The form that starts a warm job. `sent` has the fields to show again. */
export function renderWarmForm(context: ConsolePageContext, sent?: URLSearchParams): HtmlMarkup {
  const platforms = sent?.getAll('platform') ?? PLATFORMS.slice(0, 1)
  const pasted = sent?.get('text') ?? ''
  // A part of the text would look like all of it.
  const text = pasted.length > 2 * MAX_TEXT_LENGTH ? '' : pasted
  // Browsers drop the first line break of a text area, so one precedes the text.
  return renderPostForm(
    context,
    'warm-preview',
    html`<label for="text">Paste a lock file, a <code>.tf</code> file, or a list with one provider or module per line</label>
<textarea id="text" name="text" rows="8" required spellcheck="false" placeholder="hashicorp/aws ~&gt; 6.0&#10;terraform-aws-modules/vpc/aws 6.5.1">
${escapeLongText(text)}</textarea>
${renderRadioGroup(CLIENT_RADIO_GROUP, sent?.get(CLIENT_RADIO_GROUP.name) ?? undefined)}
<p class="note hint">Terraform and OpenTofu each have their own registry. By default, a list uses ${context.defaultOrigin}.</p>
<fieldset class="row"><legend>Platforms</legend>
${PLATFORMS.map((name) => html`<label><input type="checkbox" name="platform" value="${name}"${platforms.includes(name) && html` checked`}><code>${name}</code></label>`)}</fieldset>
<button class="primary">See what it would fetch</button>`,
  )
}

/** @throws MirrorError `REQUEST_INVALID` */
export function readWarmForm(form: URLSearchParams): WarmRequest {
  const text = readPastedText(form)
  if (text.trim() === '') throw createInvalidRequestError(['paste a lock file or a list'])
  if (text.length > MAX_TEXT_LENGTH)
    throw createInvalidRequestError(['the text is larger than 1 MB; use "terramirror warm"'])
  const client = form.get(CLIENT_RADIO_GROUP.name) ?? 'auto'
  const platforms = form.getAll('platform')
  const parsed = WarmRequest.safeParse({
    ...readText(text, platforms),
    ...(client !== 'auto' && { clients: client.split(',') }),
    platforms,
  })
  if (!parsed.success) throw zodIssuesToRequestError('body', parsed.error.issues)
  return parsed.data
}

/** If an error names an entry of the form's request, returns one that names the line of the list instead. */
export function withWarmListLines(error: unknown, form: URLSearchParams): unknown {
  if (!hasErrorCode(error, 'REQUEST_INVALID') || error.message.search(REQUEST_ENTRY) < 0) return error
  const list = tryOrUndefined(() => parseWarmListWithLines(readPastedText(form), nameLine))
  const toLine = (entry: string, kind: keyof WarmRequestItems, index: string) => {
    const line = list?.lines[kind][Number(index)]
    return line === undefined ? entry : nameLine(line)
  }
  return invalidRequestError(error.message.replaceAll(REQUEST_ENTRY, toLine))
}

function nameLine(line: number): string {
  return `Line ${line}`
}

function readPastedText(form: URLSearchParams): string {
  return (form.get('text') ?? '').replaceAll('\r\n', '\n').replaceAll('\uFEFF', '')
}

function readText(text: string, platforms: readonly string[]): object {
  // As a list, it would be empty. As a lock file, it is rejected with the reason.
  if (isFlattenedLockFile(text)) return { lockFiles: [text] }
  // Only lock files name a provider by its full address in the header of a block.
  if (/^[ \t]*provider[ \t]+"[^"/\n]+\//m.test(text)) return { lockFiles: splitLockFiles(text) }
  // With the flag `m`, a line would also start at CR or U+2028, and many of those would take quadratic time.
  if (/(?:^|\n)[^#\n]*\{/.test(text)) return { configuration: { 'main.tf': text } }
  const list = parseWarmListWithLines(text, nameLine).items
  return { ...list, providers: list.providers.map((each) => addRequestPlatforms(each, platforms)) }
}
