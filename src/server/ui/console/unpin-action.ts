import { html } from 'hono/html'
import { MirrorError } from '../../../base/errors.ts'
import { getCoveringPinKeys, toPinKey } from '../../cache/pins/pinned-item.ts'
import type { HtmlMarkup } from '../code-block.ts'
import type { HtmlContent } from '../elements.ts'
import { formatCountWithNoun } from '../format.ts'
import { renderActionResultPage } from './action.ts'
import type { ConsoleItem } from './console-item.ts'
import { buildConsoleUrl, type ConsolePageContext, stripDefaultOrigin } from './console-page.ts'
import type { ItemAction } from './item-action.ts'

const MAX_NAMED_SETS = 20

/** A pin set that protects an item, or some of its versions or platforms. */
interface HoldingSet {
  readonly name: string
  /** Its entries for the item itself, and for the item's versions and platforms. */
  readonly entries: readonly string[]
  readonly hasOtherEntries: boolean
  /** True if the item is a version, and the set pins all versions of its address. */
  readonly pinsAddress: boolean
}

export const unpinItemAction: ItemAction = {
  async describe(context, subject) {
    const sets = await findHoldingSets(context, subject)
    if (sets.length === 0) return { effects: ['No pin set has it, so there is nothing to unpin.'], button: false }
    const removable = sets.filter(({ entries }) => entries.length > 0)
    const addressPin = describeAddressPin(subject, sets)
    if (removable.length === 0) return { effects: [addressPin], button: false }
    return {
      effects: [
        ...removable.slice(0, MAX_NAMED_SETS).map(describeRemoval),
        removable.length > MAX_NAMED_SETS && `Also removes it from ${countOtherSets(removable)}.`,
        addressPin || 'It stays cached until it is evicted or purged.',
        'If “warm --pin” or “terramirror pin” maintains a set, its next run can pin the item again.',
      ],
      options: removable.length > 1 && renderSetChoice(removable),
      button: addressPin ? 'Remove the entries' : 'Unpin',
    }
  },
  async run(context, subject, form, audit) {
    const { pins } = context.operations
    const chosen = form.get('set')
    const sets = (await findHoldingSets(context, subject)).filter(
      ({ name, entries }) => entries.length > 0 && (!chosen || name === chosen),
    )
    if (sets.length === 0) throw nothingToUnpinError(subject, chosen)
    audit.details.options = { pins: sets.map(({ name }) => name) }
    for (const { name, hasOtherEntries } of sets) {
      if (hasOtherEntries) await pins.edit(name, (items) => items.filter((item) => !isPartOf(subject, item)), audit)
      else await pins.delete(name, audit)
    }
    const remaining = await findHoldingSets(context, subject)
    const listing = remaining.filter(({ entries }) => entries.length > 0)
    const emptied = sets.filter(({ hasOtherEntries }) => !hasOtherEntries)
    const name = stripDefaultOrigin(context, subject.name)
    return renderActionResultPage(
      remaining.length === 0 ? `Unpinned ${name}` : `${name} is still pinned`,
      [
        `It was removed from ${formatCountWithNoun(sets.length, 'set')}.`,
        emptied.length > 0 && `Deleted ${formatCountWithNoun(emptied.length, 'set')} that had no other entries.`,
        listing.length > 0 && html`It is still in ${renderSets(listing)}.`,
        describeAddressPin(subject, remaining),
      ],
      buildConsoleUrl('item', { q: subject.name }),
    )
  },
}

async function findHoldingSets({ operations }: ConsolePageContext, subject: ConsoleItem): Promise<HoldingSet[]> {
  const all = await operations.pins.list({ limit: Number.POSITIVE_INFINITY })
  const sets = all.items.map(({ name, items }) => {
    const entries = items.filter((item) => isPartOf(subject, item))
    const pinsAddress = subject.version !== undefined && items.includes(subject.address)
    return { name, entries, hasOtherEntries: items.length > entries.length, pinsAddress }
  })
  return sets.filter(({ entries, pinsAddress }) => entries.length > 0 || pinsAddress)
}

function isPartOf({ name }: ConsoleItem, entry: string): boolean {
  return getCoveringPinKeys(entry).includes(toPinKey(name))
}

function describeRemoval(set: HoldingSet): HtmlMarkup {
  const deletion = !set.hasOtherEntries && ' The set has no other entries, so it is deleted.'
  return html`Removes ${formatCountWithNoun(set.entries.length, 'entry')} from ${renderSets([set])}.${deletion}`
}

function describeAddressPin({ address }: ConsoleItem, sets: readonly HoldingSet[]): HtmlContent {
  const pinning = sets.filter(({ pinsAddress }) => pinsAddress)
  return (
    pinning.length > 0 &&
    html`It stays pinned, because all versions are pinned by ${renderSets(pinning)}. <a href="${buildConsoleUrl('unpin', { q: address })}">Unpin all versions</a>, and then pin the versions that you still need.`
  )
}

function renderSetChoice(sets: readonly HoldingSet[]): HtmlMarkup {
  const options = sets.slice(0, MAX_NAMED_SETS).map(({ name }) => html`<option value="${name}">Only ${name}</option>`)
  return html`<p class="field"><label for="set">Remove it from</label><select id="set" name="set"><option value="">All these sets</option>${options}</select></p>`
}

function renderSets(sets: readonly HoldingSet[]): HtmlMarkup {
  const links = sets
    .slice(0, MAX_NAMED_SETS)
    .map(({ name }, index) => html`${index > 0 && ', '}<a href="${buildConsoleUrl('pin-set', { name })}">${name}</a>`)
  const more = sets.length > MAX_NAMED_SETS && ` and ${countOtherSets(sets)}`
  return html`the ${sets.length === 1 ? 'set' : 'sets'} ${links}${more}`
}

function countOtherSets(sets: readonly HoldingSet[]): string {
  return formatCountWithNoun(sets.length - MAX_NAMED_SETS, 'other set')
}

function nothingToUnpinError({ name }: ConsoleItem, set: string | null): MirrorError<'ITEM_NOT_FOUND'> {
  const fact = set ? 'that pin set has no entry' : 'no pin set has an entry'
  const message = `${fact} for ${name}, so nothing was done; open Unpin again to see whether a set still pins it`
  return new MirrorError('ITEM_NOT_FOUND', message, { item: name })
}
