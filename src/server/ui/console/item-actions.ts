import { type ConsoleAction, renderConfirmationPage } from './action.ts'
import { readConsoleItemFromForm } from './console-item.ts'
import { buildConsoleUrl, stripDefaultOrigin } from './console-page.ts'
import { pinItemAction } from './pin-action.ts'
import { purgeItemAction } from './purge-action.ts'
import { refreshItemAction } from './refresh-action.ts'
import { unpinItemAction } from './unpin-action.ts'
import { verifyItemAction } from './verify-action.ts'

const ACTION_BY_PATH = {
  verify: verifyItemAction,
  refresh: refreshItemAction,
  pin: pinItemAction,
  unpin: unpinItemAction,
  purge: purgeItemAction,
}

/** What operators can do with an item, by the path of each action. */
export const CONSOLE_ITEM_ACTIONS = Object.fromEntries(
  Object.entries(ACTION_BY_PATH).map(([action, { describe, run, usesRef }]): [string, ConsoleAction] => [
    action,
    {
      auditName: action,
      async preview(context, form) {
        const subject = await readConsoleItemFromForm(context, form)
        const name = usesRef ? subject.nameWithRef : subject.name
        const title = `${action[0]?.toUpperCase()}${action.slice(1)} ${stripDefaultOrigin(context, name)}?`
        const back = buildConsoleUrl('item', { q: subject.nameWithRef })
        return renderConfirmationPage(context, {
          ...(await describe(context, subject)),
          title,
          action: buildConsoleUrl(action, { q: name }),
          fields: [['q', name]],
          back,
        })
      },
      async run(context, form, change) {
        const subject = await readConsoleItemFromForm(context, form)
        const canAccept = (subject.version ?? subject.ref) !== undefined
        await change.begin(usesRef ? subject.nameWithRef : subject.name, {
          accept: (canAccept && form.has('accept')) || undefined,
          forget: form.has('forget') || undefined,
        })
        return await run(context, subject, form, change)
      },
    },
  ]),
)
