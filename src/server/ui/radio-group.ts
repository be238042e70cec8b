import { html } from 'hono/html'
import type { HtmlMarkup } from './code-block.ts'

/** Radio buttons that select which parts of the page are shown. Works without JavaScript. */
export interface RadioGroup {
  /** Name of the radio buttons, and of the attribute `data-NAME`, in which a part lists the values that show it. */
  readonly name: string
  readonly legend: string
  /** The first one is selected initially. */
  readonly options: readonly { readonly value: string; readonly label: string }[]
}

export function renderRadioGroup({ name, legend, options }: RadioGroup, selected = options[0]?.value): HtmlMarkup {
  return html`<fieldset class="choice">
<legend>${legend}</legend>
<div class="options">${options.map(
    ({ value, label }) =>
      html`<label><input type="radio" name="${name}" value="${value}" id="${name}-${value}"${value === selected ? html` checked` : ''}><span>${label}</span></label>`,
  )}</div>
</fieldset>`
}

/** Style that hides the parts of the other options. Browsers without `:has()` show all parts. */
export function buildRadioGroupCss(groups: readonly RadioGroup[]): string {
  const rules = groups.flatMap(({ name, options }) =>
    options.map(
      ({ value }) => `body:has(#${name}-${value}:checked) [data-${name}]:not([data-${name}~="${value}"]){display:none}`,
    ),
  )
  return `@supports selector(:has(*)){${rules.join('')}}`
}
