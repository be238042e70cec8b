import { html } from 'hono/html'
import prettyBytes from 'pretty-bytes'
import { WarmRequest } from '../../../admin-api/warm.ts'
import { addRequestPlatforms, parseWarmList } from '../../../terraform/protocol/warm-source.ts'
import { createInvalidRequestError, zodIssuesToRequestError } from '../../admin/request-problems.ts'
import { TARGET_WORDS } from '../../operations/audit/audit-target.ts'
import { isFlattenedLockFile } from '../../operations/pin/lock-file-check.ts'
import { splitLockFiles } from '../../operations/warm/concatenated-lock-files.ts'
import type { HtmlMarkup } from '../code-block.ts'
import { formatCountWithNoun } from '../format.ts'
import { type RadioGroup, renderRadioGroup } from '../radio-group.ts'
import { TERRAFORM_CLI_RADIO_GROUP } from '../setup-steps.ts'
import { type ConsoleAction, renderConfirmationPage } from './action.ts'
import { buildConsoleUrl, type ConsolePageContext, renderPostForm, stripDefaultOrigin } from './console-page.ts'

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
const MAX_PROBLEMS = 20
const MAX_TEXT_LENGTH = 1_000_000

/** The form that starts a warm job. */
export function renderWarmForm(context: ConsolePageContext): HtmlMarkup {
  return renderPostForm(
    context,
    'warm-preview',
    html`<label for="text">Paste a lock file, a <code>.tf</code> file, or a list with one provider or module per line</label>
<textarea id="text" name="text" rows="8" required spellcheck="false" placeholder="hashicorp/aws ~&gt; 6.0&#10;terraform-aws-modules/vpc/aws 6.5.1"></textarea>
${renderRadioGroup(CLIENT_RADIO_GROUP)}
<p class="note hint">Terraform and OpenTofu each have their own registry. By default, a list uses ${context.defaultOrigin}.</p>
<fieldset class="row"><legend>Platforms</legend>
${PLATFORMS.map((name, index) => html`<label><input type="checkbox" name="platform" value="${name}"${index === 0 && html` checked`}><code>${name}</code></label>`)}</fieldset>
<button class="primary">See what it would fetch</button>`,
  )
}

/** The preview is a dry run. */
export const warmCacheConsoleAction: ConsoleAction = {
  auditName: 'warm',
  async preview(context, form) {
    const { items, bytes, unknownSizes, coverage } = await context.operations.warm.plan(
      { ...readRequest(form), dryRun: true },
      context.signal,
    )
    const { fetch = [], held = [], ...failed } = Object.groupBy(items, ({ outcome }) => outcome)
    const problems = [
      ...Object.values(failed)
        .flat()
        .map(({ item, reason }) => `${stripDefaultOrigin(context, item)} cannot be fetched: ${reason}`),
      ...(coverage?.notCovered ?? [])
        .filter(({ item }) => item === undefined)
        .map(({ reason, remedy }) => `Not covered: ${reason}; ${remedy}`),
      ...(coverage?.warnings ?? []).map(({ reason, remedy }) => `Warning: ${reason}. ${remedy}`),
    ]
    const size =
      unknownSizes === fetch.length
        ? 'The sizes are not known yet.'
        : `Downloads ${unknownSizes > 0 ? 'at least ' : ''}${prettyBytes(bytes)}.`
    const count = formatCountWithNoun(fetch.length, 'item')
    return renderConfirmationPage(context, {
      title: fetch.length === 0 ? 'There is nothing to fetch' : `Fetch ${count}?`,
      effects: [
        ...fetch.slice(0, MAX_PROBLEMS).map(({ item }) => `Fetches ${stripDefaultOrigin(context, item)}.`),
        fetch.length > MAX_PROBLEMS && `Fetches ${fetch.length - MAX_PROBLEMS} more.`,
        fetch.length > 0 && size,
        held.length > 0 && `Already cached: ${formatCountWithNoun(held.length, 'item')}.`,
        ...problems.slice(0, MAX_PROBLEMS),
        problems.length > MAX_PROBLEMS && `There are ${problems.length - MAX_PROBLEMS} more problems.`,
      ],
      action: 'warm',
      fields: [...form].filter(([name]) => name !== 'csrf'),
      button: fetch.length > 0 && `Fetch ${count}`,
      back: 'jobs',
    })
  },
  async run({ operations }, form, change) {
    const request = readRequest(form)
    await change.begin('pasted text', { platforms: request.platforms })
    const { id } = await operations.warm.start({ ...request, strict: true }, change)
    change.target += TARGET_WORDS.job + id
    return buildConsoleUrl('job', { id })
  },
}

/** @throws MirrorError `REQUEST_INVALID` */
function readRequest(form: URLSearchParams): WarmRequest {
  const text = (form.get('text') ?? '').replaceAll('\r\n', '\n')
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

function readText(text: string, platforms: readonly string[]): object {
  // As a list, it would be empty. As a lock file, it is rejected with the reason.
  if (isFlattenedLockFile(text)) return { lockFiles: [text] }
  // Only lock files name a provider by its full address in the header of a block.
  if (/^[ \t]*provider[ \t]+"[^"/\n]+\//m.test(text)) return { lockFiles: splitLockFiles(text) }
  // With the flag `m`, a line would also start at CR or U+2028, and many of those would take quadratic time.
  if (/(?:^|\n)[^#\n]*\{/.test(text)) return { configuration: { 'main.tf': text } }
  const list = parseWarmList(text, 'line')
  return { ...list, providers: list.providers.map((each) => addRequestPlatforms(each, platforms)) }
}
